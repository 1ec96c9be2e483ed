"""Command lines, as an operator types them."""
import subprocess

# This limit only ends a command that hangs.
LIMIT_S = 600


def run(command: str, stdin: str = '', limit_s: float = LIMIT_S, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs lines of Bash up to the first that fails."""
    assignments = [f'{name}={value}' for name, value in variables.items()]
    return subprocess.run(['env', *assignments, 'bash', '-ec', command], input=stdin, capture_output=True, text=True, errors='replace', timeout=limit_s)


def sh(command: str, stdin: str = '', limit_s: float = LIMIT_S, **variables: str) -> str:
    """Like `run`, for lines that must succeed. Returns their standard output."""
    done = run(command, stdin, limit_s, **variables)
    assert done.returncode == 0, f'$ {command}\n{(done.stdout + done.stderr)[-3000:]}status {done.returncode}'
    return done.stdout.strip()
