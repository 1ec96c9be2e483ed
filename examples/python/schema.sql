-- For sink.py.
CREATE TABLE balances (account TEXT PRIMARY KEY, total BIGINT NOT NULL);
CREATE TABLE offsets (part INTEGER PRIMARY KEY, next_offset BIGINT NOT NULL);

-- For outbox.py.
CREATE TABLE orders (id BIGINT PRIMARY KEY, amount BIGINT NOT NULL);
CREATE TABLE outbox (id BIGINT PRIMARY KEY, account TEXT NOT NULL, event TEXT NOT NULL);
