"""PostgreSQL if DATABASE_URL is set. Otherwise SQLite, in the file `db` of FENCEPOST_RUN_DIR or of the current folder."""
import contextlib
import os
import sqlite3
from collections.abc import Iterator
from typing import Any

LOCK_WAIT_S = 60


class Database:
    def __init__(self) -> None:
        self.url = os.getenv('DATABASE_URL')
        self.connection: Any
        if self.url:
            import psycopg
            self.connection = psycopg.connect(self.url, autocommit=True)
        else:
            self.connection = sqlite3.connect(os.path.join(os.getenv('FENCEPOST_RUN_DIR', '.'), 'db'), timeout=LOCK_WAIT_S, isolation_level=None)

    def execute(self, statement: str, *values: object) -> Any:
        return self.connection.execute(statement.replace('?', '%s') if self.url else statement, values)

    @contextlib.contextmanager
    def transaction(self) -> Iterator[None]:
        self.execute('BEGIN' if self.url else 'BEGIN IMMEDIATE')
        try:
            yield
        except BaseException:
            self.connection.rollback()
            raise
        self.execute('COMMIT')
