ALTER TABLE orders ADD paid boolean DEFAULT false;
