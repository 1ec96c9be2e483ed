//! Shows a Markdown page on a terminal.

use clap::builder::styling::Style;

/// The page without comments and code fences, with code indented. With color, headings are bold.
pub fn render(markdown: &str, has_color: bool) -> String {
    let bold = Style::new().bold();
    let mut text = String::new();
    let (mut in_code, mut in_comment) = (false, false);
    for line in markdown.lines() {
        if in_comment || (!in_code && line.starts_with("<!--")) {
            in_comment = !line.contains("-->");
        } else if line.trim_start().starts_with("```") {
            in_code = !in_code;
        } else if in_code {
            text += &format!("    {line}\n");
        } else if has_color && line.starts_with('#') {
            text += &format!("{bold}{}{bold:#}\n", line.trim_start_matches(['#', ' ']));
        } else if !(line.is_empty() && text.ends_with("\n\n")) {
            text += &format!("{line}\n");
        }
    }
    text
}
