-- Creates the empty tables of sink.py and outbox.py.
SET client_min_messages = warning;
DROP TABLE IF EXISTS orders, bookings, outbox;
CREATE TABLE orders (id bigint PRIMARY KEY, customer text NOT NULL, cups integer NOT NULL);
CREATE TABLE bookings (id bigint PRIMARY KEY);
CREATE TABLE outbox (id bigserial PRIMARY KEY, key text NOT NULL, value text NOT NULL, sent_at timestamptz);
