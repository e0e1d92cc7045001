-- The database of which the other files are dumps, each made by the program in its name.
SET NAMES utf8mb4;
CREATE TABLE customers (
    id int AUTO_INCREMENT PRIMARY KEY,
    name varchar(40) NOT NULL UNIQUE,
    note text,
    photo blob,
    extra json,
    flags bit(3),
    size int AS (CHAR_LENGTH(name)) VIRTUAL,
    seen timestamp NULL
);
CREATE TABLE orders (
    id int PRIMARY KEY, customer int, price decimal(8, 2), FOREIGN KEY (customer) REFERENCES customers (id)
);
SET time_zone = '+00:00';
INSERT INTO customers (name, note, photo, extra, flags, seen) VALUES
    ('Zoë 😀', 'it''s\r\nUSE other;\n\\! ls -- /* "x" \\', x'00ff27225c0a0d1a', '{"a": "ü"}', 5, '2024-06-01 12:00'),
    ('DEFINER=`a`@`b` utf8mb4_0900_ai_ci', '', '', NULL, NULL, NULL);
INSERT INTO orders VALUES (1, 1, -9.95);
DELIMITER //
CREATE FUNCTION total() RETURNS decimal(8, 2) READS SQL DATA BEGIN
    -- it's the sum; of all
    RETURN (SELECT SUM(price) FROM origin.orders);
END//
CREATE TRIGGER doubling BEFORE INSERT ON orders FOR EACH ROW BEGIN SET NEW.price = NEW.price * 2; END//
DELIMITER ;
CREATE VIEW bills AS SELECT name, price FROM customers JOIN orders ON customer = customers.id;
CREATE EVENT cleaning ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM orders;
