"""What a binary offers to scripts: commands, flags, output fields, keys, variables, events, APIs, metrics and routes.

An offer maps each subject, such as `flags of txn list`, to its items. A later release must have all of them, and may have more.
"""

import json
import re
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import directories
import tiered_topics
from running import PATIENCE_S, Broker, free_address, run, started, until

Offer = defaultdict[str, set[str]]

# A new route needs an entry here. A release is held only to those that it has answered.
PARTITION = "topic=orders&partition=1"
VIEWS = [
    *["stuck", "transactions", "fencing", "groups", "topics", "protocol", "configs", "cluster", "hanging", "lag"],
    *[f"{page}?{PARTITION}" for page in ["partition", "timeline", "records", "producers"]],
    *["transaction?id=open", "history?id=open", "group?id=classic", "topic?topic=orders"],
    *[f"record?{PARTITION}&offset=0", f"search?{PARTITION}&q=a", "replicas"],
]
METRICS_ROUTES = ["/livez", "/readyz", "/startupz", "/insyncz", "/metrics", "/lag", "/lag?group=shipping"]
ADMIN_ROUTES = ["/", "/fence?id=open", *[f"/{view}" for view in VIEWS], *[f"/v1/{view}" for view in VIEWS]]
TIERED_PARTITION = f"topic={tiered_topics.TOPIC}&partition=0"
TIERED_VIEWS = [f"topic?topic={tiered_topics.TOPIC}", f"records?{TIERED_PARTITION}", f"record?{TIERED_PARTITION}&offset=0"]
TIERED_METRICS = ("fencepost_remote_", "kafka_server_brokertopicmetrics_remote")
DEV_ROUTES = [
    *["POST faults/withhold-markers", "GET faults", "DELETE faults/withhold-markers", "DELETE faults"],
    *["POST hang?partition=orders/0", "POST advance?by=1s", "POST advertise?address=127.0.0.1:9092"],
]


def of(binary: Path, client: Path) -> Offer:
    offer: Offer = defaultdict(set)
    add_keys(offer, binary)
    add_commands(offer, json.loads(run(binary, "--help-json"))["data"])
    add_references(offer, binary)
    add_dev_routes(offer, binary)
    add_running(offer, binary, client)
    if "fencepost.remote.log.store" in offer["keys of broker"]:
        add_tiered(offer, binary)
    return offer


def add_keys(offer: Offer, binary: Path) -> None:
    page = run(binary, "help", "--markdown", "configuration")
    for section in page.split("\n## ")[1:]:
        offer[f"keys of {section.split()[0].lower()}"].update(re.findall(r"^\| `([^`]+)`", section, re.MULTILINE))


def add_commands(offer: Offer, described: dict[str, Any]) -> None:
    offer["exit codes"].update(str(it["code"]) for it in described["exit_codes"])
    add_fields(offer, "--dry-run", described["dry_run_fields"])
    for command in described["commands"]:
        name = command["command"]
        offer["commands"].add(name.replace(" ", "/"))
        offer[f"aliases of {name}"].update(command["aliases"])
        offer[f"arguments of {name}"].add(f"required={sum(it['required'] for it in command['options'])}")
        offer[f"arguments of {name}"].update(f"#{at}" for at, _ in enumerate((it for it in command["options"] if not it["flags"]), 1))
        for option in command["options"]:
            add_option(offer, name, option["flags"], option["value"] is not None, option["choices"])
            if option["default"] and option["flags"]:
                offer[f"defaults of {name}"].add(f"{option['flags'][0]}={option['default']}")
        add_fields(offer, name, command["fields"] or [])
        if command["rows"] is not None:
            offer[f"rows of {name}"].add(f".{command['rows']}")


def add_option(offer: Offer, command: str, flags: list[str], takes_value: bool, choices: list[str]) -> None:
    offer[f"flags of {command}"].update(f"{flag}=" if takes_value else flag for flag in flags)
    if takes_value:
        offer[f"choices of {command}"].update(f"{flag}={choice}" for flag in flags if flag.startswith("--") for choice in choices)


def add_fields(offer: Offer, command: str, fields: list[dict[str, str]]) -> None:
    offer[f"fields of {command}"].update(f"{it['name']}={it['type'].replace(' ', '-')}" for it in fields)


def add_references(offer: Offer, binary: Path) -> None:
    """Also what a short run does not show."""
    pages = {name: run(binary, "help", "--markdown", name) for name in ["commands", "events", "metrics"]}
    offer["variables"].update(re.findall(r"FENCEPOST_[A-Z_]+", pages["commands"]))
    offer["client properties"].update(re.findall(r"^\| `([a-z][a-z.]+)` \| `FENCEPOST_", pages["commands"], re.MULTILINE))
    offer["events"].update(re.findall(r"^## (\w+\.[\w.]+)$", pages["events"], re.MULTILINE))
    for name, kind, labels in re.findall(r"^\| `(\w+)` \| (\w+) \| ([^|]*) \|", pages["metrics"], re.MULTILINE):
        offer["documented metrics"].add(f"{name}{{{','.join(sorted(labels.replace(',', ' ').split()))}}}={kind}")


def add_running(offer: Offer, binary: Path, client: Path) -> None:
    has_security = "acl/create" in offer["commands"]
    has_admin = "fencepost.admin.listener" in offer["keys of broker"]
    metrics, admin = free_address(), free_address()
    settings = directories.SETTINGS | {"fencepost.metrics.listener": metrics}
    if has_security:
        settings |= directories.SECURITY
    if has_admin:
        settings |= {"fencepost.admin.listener": admin, "fencepost.console.access": "read-write"}
    with tempfile.TemporaryDirectory() as data:
        with started(binary, client, ["serve", "--data", data], settings) as broker:
            directories.fill(broker, has_security)
            # These include Kafka's keys that are accepted and have no effect.
            for subject, line in [("keys of broker", "config get"), ("keys of topics", "config get -t orders")]:
                offer[subject].update(it["name"] for it in broker.call(line)["configs"])
            add_apis(offer, broker)
            for path in METRICS_ROUTES:
                add_route(offer, metrics, "GET", path)
            for path in ADMIN_ROUTES if has_admin else []:
                add_route(offer, admin, "GET", path)
            offer["metrics"].update(series(metrics))
            broker.stop()
        add_dumps(offer, binary, data)


def add_tiered(offer: Offer, binary: Path) -> None:
    """What only a broker with a remote store shows. It is a second broker, so that all else must still be offered without a store."""
    metrics, admin = free_address(), free_address()
    settings = directories.SETTINGS | tiered_topics.SETTINGS | {"fencepost.metrics.listener": metrics, "fencepost.admin.listener": admin}
    with tempfile.TemporaryDirectory() as root, started(binary, binary, directories.SERVE, settings, Path(root)) as broker:
        tiered_topics.fill_store(broker, Path(root))
        tiered_topics.fill_disk(broker, Path(root))
        for view in TIERED_VIEWS:
            add_route(offer, admin, "GET", f"/{view}")
            add_route(offer, admin, "GET", f"/v1/{view}")
        until("the open transaction holds an upload", lambda: any(it.startswith("fencepost_remote_held_bytes") for it in series(metrics)))
        offer["metrics with a remote store"].update(it for it in series(metrics) if it.startswith(TIERED_METRICS))


def series(address: str) -> Iterator[str]:
    """Each metric with the names of its labels. Those are compared as a whole, because a further label changes what a query returns."""
    for name, labels in re.findall(r"^(\w+)(\{.*\})? ", fetch(address, "GET", "/metrics") or "", re.MULTILINE):
        names = sorted(re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', labels))
        yield f"{name}{{{','.join(names)}}}"


def add_apis(offer: Offer, broker: Broker) -> None:
    for api in broker.raw("ApiVersions@2", "controller")["api_keys"]:
        offer[f"versions of API {api['api_key']}"].update(str(it) for it in range(api["min_version"], api["max_version"] + 1))


def add_dumps(offer: Offer, binary: Path, data: str) -> None:
    # This gives the output a problem.
    Path(data, "stray").touch()
    for flag in [it for it in ["--format", "--output"] if f"{it}=" in offer["flags of dump-log"]]:
        dump = json.loads(run(binary, "dump-log", "--print-data-log", flag, "json", data))
        offer[f"output of dump-log {flag} json"].update(paths(dump, depth_max=5 if isinstance(dump, list) else 6))
    for line in run(binary, "dump-log", "--print-data-log", "--format", "ndjson", data).splitlines():
        row = json.loads(line)
        offer[f"output of dump-log --format ndjson, {row['type']}"].update(paths(row, depth_max=2))


def add_dev_routes(offer: Offer, binary: Path) -> None:
    admin = free_address()
    with started(binary, binary, ["dev", "--topic", "orders", "--admin-port", admin.split(":")[1]], {}):
        for method, path in map(str.split, DEV_ROUTES):
            add_route(offer, admin, method, f"/v1/dev/{path}")


def add_route(offer: Offer, address: str, method: str, path: str) -> None:
    body = fetch(address, method, path)
    if body is not None:
        offer["routes"].add(f"{method}:{path}")
        if body.startswith("{"):
            # The views below /v1 are those of the commands, whose fields are all recorded.
            offer[f"output of {method} {path}"].update(paths(json.loads(body), depth_max=2 if path.startswith("/v1/") else 9))


def fetch(address: str, method: str, path: str) -> str | None:
    """The body of a successful response."""
    connection = HTTPConnection(address, timeout=PATIENCE_S)
    try:
        connection.request(method, path)
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else None
    finally:
        connection.close()


def paths(value: Any, depth_max: int, path: str = "") -> Iterator[str]:
    """The path and type of everything in a JSON value but its nulls."""
    if value is not None and path:
        yield f"{path}={type(value).__name__}"
    if isinstance(value, dict) and depth_max > 0:
        for name, field in value.items():
            yield from paths(field, depth_max - 1, f"{path}.{name}")
    elif isinstance(value, list) and depth_max > 0:
        for element in value:
            yield from paths(element, depth_max - 1, f"{path}[]")


def save(offer: Offer, file: Path) -> None:
    file.write_text("".join(f"{subject}: {' '.join(sorted(items))}\n" for subject, items in sorted(offer.items()) if items))


def load(file: Path) -> Offer:
    offer: Offer = defaultdict(set)
    for line in file.read_text().splitlines():
        if line and not line.startswith("#"):
            subject, items = line.split(": ", 1)
            offer[subject].update(items.split())
    return offer


def missing(recorded: Offer, today: Offer, excused: Offer) -> list[str]:
    """What is gone. An excuse of `*` covers its whole subject."""
    gone = {subject: {it for it in items - excused[subject] if not is_offered(it, today[subject])}
            for subject, items in recorded.items() if "*" not in excused[subject]}
    return [f"{subject}: {' '.join(sorted(items))}" for subject, items in gone.items() if items]


def is_offered(item: str, today: set[str]) -> bool:
    """A command may come to require fewer arguments, but never more."""
    name, _, count = item.partition("=")
    return item in today or (name == "required" and any(f"required={fewer}" in today for fewer in range(int(count))))
