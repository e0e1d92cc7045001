CREATE TABLE IF NOT EXISTS orders (id text PRIMARY KEY);
CREATE TABLE IF NOT EXISTS runs (job text, at timestamptz DEFAULT now());
