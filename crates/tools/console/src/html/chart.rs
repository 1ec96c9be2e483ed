//! The timeline of a partition as SVG: a lane for each producer, and a bar from each transaction's first record to its
//! marker. Bars that look alike share one path, so a thousand of them fit in a page.

use fencepost_inspect::text::{duration, timestamp};
use fencepost_inspect::view::{Outcome, Span, Timeline};
use maud::{Html, html};

use super::parts::{clip_middle, record_line, transaction_url};
use crate::url::Url;

/// The geometry, in the units of the view box.
const WIDTH: i32 = 1200;
const LEFT: i32 = 176;
const RIGHT: i32 = WIDTH - 44;
const TOP: i32 = 48;
const LANE: i32 = 36;
/// The lanes of single producers. All others share one more.
const LANES_MAX: usize = 16;
/// The size of all tooltips. The table below the chart has the same for every transaction.
const TOOLTIP_BYTES_MAX: usize = 32_000;
/// The most steps on the axis.
const TICKS_MAX: i64 = 10;

/// How one kind of transaction is drawn: its class, its legend, and the shape at its end as a relative path.
const LOOKS: [(&str, &str, &str); 8] = [
    ("committed", "committed", "m-7 0a7 7 0 1 0 0-.1z"),
    ("aborted", "aborted", "m-7-7h14v14h-14z"),
    ("aborted", "aborted by timeout", "m0-9 9 16h-18z"),
    ("aborted", "aborted by a new instance", "m0-9 9 9-9 9-9-9z"),
    ("aborted", "aborted by an operator or by healing", "m0 9 9-16h-18z"),
    ("undecided", "open", "m0-9 12 9-12 9z"),
    ("unknown", "ended beyond what was read", "m-2-9h4v18h-4z"),
    ("hanging", "hanging", "m-6-9 6 6 6-6 3 3-6 6 6 6-3 3-6-6-6 6-3-3 6-6-6-6z"),
];

type IsHanging<'a> = &'a dyn Fn(&Span) -> bool;

fn look(span: &Span, is_hanging: IsHanging) -> usize {
    match (span.outcome, span.cause.as_deref()) {
        (Outcome::Committed, _) => 0,
        (Outcome::Aborted, Some("timeout")) => 2,
        (Outcome::Aborted, Some("new_instance")) => 3,
        (Outcome::Aborted, Some("admin" | "healed")) => 4,
        (Outcome::Aborted, _) => 1,
        (Outcome::Undecided, _) if is_hanging(span) => 7,
        (Outcome::Undecided, _) => 5,
        _ => 6,
    }
}

struct Chart<'a> {
    view: &'a Timeline,
    by_time: bool,
    /// The ends of the axis, as offsets or times.
    low: i64,
    high: i64,
    /// One transaction of each lane's producer.
    lanes: Vec<&'a Span>,
    bottom: i32,
}

/// The chart with its legend.
pub(crate) fn timeline(view: &Timeline, by_time: bool, is_hanging: IsHanging) -> Html {
    let chart = Chart::new(view, by_time, is_hanging);
    let mut paths: [(String, String); LOOKS.len()] = Default::default();
    for span in &view.spans {
        let ((x, y, width), (bars, ends)) = (chart.place(span), &mut paths[look(span, is_hanging)]);
        *bars += &format!("M{x} {}h{width}v12H{x}z", y - 6);
        if span.marker_offset.is_none_or(|offset| by_time || offset <= chart.high) {
            *ends += &format!("M{} {y}{}", x + width, LOOKS[look(span, is_hanging)].2);
        }
    }
    let drawn = || LOOKS.iter().zip(&paths).filter(|(_, (bars, _))| !bars.is_empty());
    html! {
        figure.card {
            svg.chart viewBox={ "0 0 " (WIDTH) " " (chart.bottom + 30) } role="group"
                aria-label="Transactions as bars. The table below lists the same." {
                pattern id="hatch" width="6" height="6" patternUnits="userSpaceOnUse" patternTransform="rotate(45)" {
                    rect width="2" height="6" {}
                }
                (chart.grid())
                (chart.watermarks())
                @for ((class, ..), (bars, _)) in drawn() { path.bar.(class) d=(bars) {} }
                @for ((class, ..), (_, ends)) in drawn() { path.end.(class) d=(ends) {} }
                (chart.tooltips(is_hanging))
            }
            figcaption {
                @for ((class, legend, end), _) in drawn() {
                    span {
                        svg width="44" height="20" aria-hidden="true" {
                            path.bar.(class) d="M1 4h29v12H1z" {}
                            path.end.(class) d={ "M30 10" (end) } {}
                        }
                        (legend)
                    }
                }
            }
        }
    }
}

/// The open transactions first, because they matter most where not all fit.
fn by_urgency(view: &Timeline) -> impl Iterator<Item = &Span> {
    [true, false]
        .into_iter()
        .flat_map(|is_open| view.spans.iter().filter(move |it| (it.outcome == Outcome::Undecided) == is_open))
}

impl<'a> Chart<'a> {
    fn new(view: &'a Timeline, by_time: bool, is_hanging: IsHanging) -> Self {
        let mut lanes: Vec<&Span> = Vec::new();
        for span in view.spans.iter().filter(|it| is_hanging(it)).chain(by_urgency(view)) {
            if lanes.len() <= LANES_MAX && lanes.iter().all(|lane| lane.producer_id != span.producer_id) {
                lanes.push(span);
            }
        }
        // Only the newest window reaches to the present. Otherwise an old open transaction would undo any zoom.
        let now_ms = (view.extent.end_offset >= view.extent.high_watermark).then_some(view.at_ms);
        let end = |it: &Span| if it.outcome == Outcome::Undecided { now_ms } else { it.marker_at_ms };
        let times = || {
            view.spans.iter().flat_map(|it| [Some(it.first_at_ms), end(it)]).flatten().filter(|ms| *ms >= 0)
        };
        let (low, high) = match by_time {
            true => (times().min().unwrap_or(view.at_ms), times().max().unwrap_or(view.at_ms)),
            false => (view.extent.from_offset.max(0), view.extent.end_offset),
        };
        Self {
            view,
            by_time,
            low,
            high: high.max(low),
            bottom: TOP + LANE * lanes.len().max(1) as i32,
            lanes,
        }
    }

    fn x(&self, value: i64) -> i32 {
        let share =
            (value.clamp(self.low, self.high) - self.low) as f64 / (self.high - self.low).max(1) as f64;
        LEFT + (share * f64::from(RIGHT - LEFT)) as i32
    }

    /// The left edge, the middle line and the width of a bar. Producers choose timestamps, so the end may come first.
    fn place(&self, span: &Span) -> (i32, i32, i32) {
        let (start, end) = match self.by_time {
            true if span.first_at_ms < 0 => (span.marker_at_ms.unwrap_or(self.low), span.marker_at_ms),
            true => (span.first_at_ms, span.marker_at_ms),
            false => (span.first_offset, span.marker_offset),
        };
        let lane = self.lanes.iter().position(|it| it.producer_id == span.producer_id).unwrap_or(LANES_MAX);
        (self.x(start), middle(lane), (self.x(end.unwrap_or(self.high)) - self.x(start)).max(2))
    }

    fn grid(&self) -> Html {
        let range = self.high - self.low;
        let decimal = (0..18).flat_map(|power| [1, 2, 5].map(|digit| digit * 10_i64.pow(power)));
        let clock =
            [10, 30, 60, 120, 300, 600, 1_800, 3_600, 7_200, 21_600, 86_400].map(|seconds| seconds * 1_000);
        let step = (clock.into_iter().filter(|_| self.by_time && range > 50_000).chain(decimal))
            .find(|step| range / step < TICKS_MAX)
            .unwrap_or(i64::MAX);
        let ticks =
            (self.low / step..=self.high / step).map(|count| count * step).filter(|tick| *tick >= self.low);
        html! {
            @for tick in ticks {
                path.grid d={ "M" (self.x(tick)) " " (TOP) "V" (self.bottom + 5) } {}
                text.tick x=(self.x(tick)) y=(self.bottom + 21) text-anchor="middle" { (self.tick_label(tick, step)) }
            }
            text.tick x="0" y=(self.bottom + 21) { @if self.by_time { "time (UTC)" } @else { "offset" } }
            @for (at, span) in self.lanes.iter().enumerate() {
                path.grid d={ "M0 " (middle(at) + LANE / 2) "H" (RIGHT) } {}
                text x="0" y=(middle(at) + 4) { @if at == LANES_MAX { "other producers" } @else { (owner(span, 21)) } }
            }
        }
    }

    fn tick_label(&self, tick: i64, step: i64) -> String {
        match timestamp(tick).trim_end_matches('Z').split_once('T').filter(|_| self.by_time) {
            None => tick.to_string(),
            Some((date, _)) if step >= 86_400_000 => date.to_owned(),
            Some((_, time)) if step >= 1_000 => time.to_owned(),
            Some((_, time)) => format!("{time}.{:03}", tick % 1_000),
        }
    }

    /// The last stable offset and the high watermark as lines. One outside the window is an arrow at its edge.
    fn watermarks(&self) -> Html {
        let extent = &self.view.extent;
        let holder = by_urgency(self.view).next().filter(|it| it.outcome == Outcome::Undecided);
        let (stable, high) = match self.by_time {
            true => (holder.map_or(RIGHT, |it| self.x(it.first_at_ms)), RIGHT),
            false => (self.x(extent.last_stable_offset), self.x(extent.high_watermark)),
        };
        let lines = [
            ("stable", "last stable offset", extent.last_stable_offset, stable, 36),
            ("high", "high watermark", extent.high_watermark, high, 16),
        ];
        html! {
            rect.held x=(stable) y=(TOP) width=((high - stable).max(0)) height=(self.bottom - TOP) {}
            @for (class, label, offset, x, y) in lines {
                @let (is_before, is_after) = (offset < extent.from_offset, offset > extent.end_offset);
                @let (label_x, anchor) = if x < WIDTH / 2 { (x + 7, "start") } else { (x - 7, "end") };
                @if !is_before && !is_after { path.line.(class) d={ "M" (x) " " (y - 12) "V" (self.bottom) } {} }
                text.label x=(label_x) y=(y) text-anchor=(anchor) {
                    @if is_before { "← " } (label) " " (offset) @if is_after { " →" }
                }
            }
        }
    }

    /// An invisible link over each bar, which shows the first records on hover.
    fn tooltips(&self, is_hanging: IsHanging) -> Html {
        let mut all = String::new();
        for span in by_urgency(self.view) {
            let (x, y, width) = self.place(span);
            let link = html! {
                a href=(url_of_span(self.view, span)) tabindex="-1" {
                    title {
                        (owner(span, 60)) ": " (LOOKS[look(span, is_hanging)].1)
                        @if let Some(ms) = length_ms(span, self.view.at_ms) { ", " (duration(ms)) }
                        @for record in &span.sample { "\n" (record_line(record)) }
                    }
                    rect x=(x - 2) y=(y - 12) width=(width + 12) height="24" {}
                }
            }
            .into_string();
            if all.len() + link.len() > TOOLTIP_BYTES_MAX {
                break;
            }
            all += &link;
        }
        Html::from_already_escaped(all)
    }
}

/// The page of a transaction. Its first records may be deleted, so this goes by its marker if it has one.
pub(crate) fn url_of_span(view: &Timeline, span: &Span) -> Url {
    let offset = span.marker_offset.or(span.sample.first().map(|it| it.offset)).unwrap_or(span.first_offset);
    transaction_url(&view.extent.topic, view.extent.partition, offset)
}

/// The time from a transaction's first record to its marker, or to now if it is open.
pub(crate) fn length_ms(span: &Span, now_ms: i64) -> Option<i64> {
    let end = span.marker_at_ms.or((span.outcome == Outcome::Undecided).then_some(now_ms))?;
    (0..=end).contains(&span.first_at_ms).then(|| end - span.first_at_ms)
}

fn middle(lane: usize) -> i32 {
    TOP + LANE * lane as i32 + LANE / 2
}

fn owner(span: &Span, chars_max: usize) -> String {
    span.transactional_id
        .as_ref()
        .map_or_else(|| format!("producer {}", span.producer_id), |id| clip_middle(id, chars_max))
}
