-- phpMyAdmin SQL Dump
-- version 5.2.1deb1+deb12u1
-- https://www.phpmyadmin.net/
--
-- Host: 127.0.0.1:33981
-- Erstellungszeit: 26. Dez 2026 um 07:16
-- Server-Version: 8.4.2
-- PHP-Version: 8.2.37

SET SQL_MODE = "NO_AUTO_VALUE_ON_ZERO";
START TRANSACTION;
SET time_zone = "+00:00";


/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;
/*!40101 SET @OLD_CHARACTER_SET_RESULTS=@@CHARACTER_SET_RESULTS */;
/*!40101 SET @OLD_COLLATION_CONNECTION=@@COLLATION_CONNECTION */;
/*!40101 SET NAMES utf8mb4 */;

--
-- Datenbank: `origin`
--

DELIMITER $$
--
-- Funktionen
--
CREATE DEFINER=`root`@`localhost` FUNCTION `total` () RETURNS DECIMAL(8,2) READS SQL DATA BEGIN
    -- it's the sum; of all
    RETURN (SELECT SUM(price) FROM origin.orders);
END$$

DELIMITER ;

-- --------------------------------------------------------

--
-- Stellvertreter-Struktur des Views `bills`
-- (Siehe unten für die tatsächliche Ansicht)
--
CREATE TABLE `bills` (
`name` varchar(40)
,`price` decimal(8,2)
);

-- --------------------------------------------------------

--
-- Tabellenstruktur für Tabelle `customers`
--

CREATE TABLE `customers` (
  `id` int NOT NULL,
  `name` varchar(40) NOT NULL,
  `note` text,
  `photo` blob,
  `extra` json DEFAULT NULL,
  `flags` bit(3) DEFAULT NULL,
  `size` int GENERATED ALWAYS AS (char_length(`name`)) VIRTUAL,
  `seen` timestamp NULL DEFAULT NULL
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;

--
-- Daten für Tabelle `customers`
--

INSERT INTO `customers` (`id`, `name`, `note`, `photo`, `extra`, `flags`, `seen`) VALUES
(1, 'Zoë 😀', 'it\'s\r\nUSE other;\n\\! ls -- /* \"x\" \\', 0x00ff27225c0a0d1a, '{\"a\": \"ü\"}', b'101', '2024-06-01 12:00:00'),
(2, 'DEFINER=`a`@`b` utf8mb4_0900_ai_ci', '', '', NULL, NULL, NULL);

-- --------------------------------------------------------

--
-- Tabellenstruktur für Tabelle `orders`
--

CREATE TABLE `orders` (
  `id` int NOT NULL,
  `customer` int DEFAULT NULL,
  `price` decimal(8,2) DEFAULT NULL
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;

--
-- Daten für Tabelle `orders`
--

INSERT INTO `orders` (`id`, `customer`, `price`) VALUES
(1, 1, -9.95);

--
-- Trigger `orders`
--
DELIMITER $$
CREATE TRIGGER `doubling` BEFORE INSERT ON `orders` FOR EACH ROW BEGIN SET NEW.price = NEW.price * 2; END
$$
DELIMITER ;

-- --------------------------------------------------------

--
-- Struktur des Views `bills`
--
DROP TABLE IF EXISTS `bills`;

CREATE ALGORITHM=UNDEFINED DEFINER=`root`@`localhost` SQL SECURITY DEFINER VIEW `bills`  AS SELECT `customers`.`name` AS `name`, `orders`.`price` AS `price` FROM (`customers` join `orders` on((`orders`.`customer` = `customers`.`id`))) ;

--
-- Indizes der exportierten Tabellen
--

--
-- Indizes für die Tabelle `customers`
--
ALTER TABLE `customers`
  ADD PRIMARY KEY (`id`),
  ADD UNIQUE KEY `name` (`name`);

--
-- Indizes für die Tabelle `orders`
--
ALTER TABLE `orders`
  ADD PRIMARY KEY (`id`),
  ADD KEY `customer` (`customer`);

--
-- AUTO_INCREMENT für exportierte Tabellen
--

--
-- AUTO_INCREMENT für Tabelle `customers`
--
ALTER TABLE `customers`
  MODIFY `id` int NOT NULL AUTO_INCREMENT, AUTO_INCREMENT=3;

--
-- Constraints der exportierten Tabellen
--

--
-- Constraints der Tabelle `orders`
--
ALTER TABLE `orders`
  ADD CONSTRAINT `orders_ibfk_1` FOREIGN KEY (`customer`) REFERENCES `customers` (`id`);

DELIMITER $$
--
-- Ereignisse
--
CREATE DEFINER=`root`@`localhost` EVENT `cleaning` ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01 00:00:00' ON COMPLETION NOT PRESERVE ENABLE DO DELETE FROM orders$$

DELIMITER ;
COMMIT;

/*!40101 SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT */;
/*!40101 SET CHARACTER_SET_RESULTS=@OLD_CHARACTER_SET_RESULTS */;
/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;
