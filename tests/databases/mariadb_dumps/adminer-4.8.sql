-- Adminer 4.8.1 MySQL 8.4.2 dump

SET NAMES utf8;
SET time_zone = '+00:00';
SET foreign_key_checks = 0;
SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO';

SET NAMES utf8mb4;

DROP DATABASE IF EXISTS `origin`;
CREATE DATABASE `origin` /*!40100 DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_0900_ai_ci */ /*!80016 DEFAULT ENCRYPTION='N' */;
USE `origin`;

DELIMITER ;;

CREATE DEFINER=`root`@`localhost` FUNCTION `total`() RETURNS decimal(8,2)
    READS SQL DATA
BEGIN
    -- it's the sum; of all
    RETURN (SELECT SUM(price) FROM origin.orders);
END;;

CREATE DEFINER=`root`@`localhost` EVENT `cleaning` ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01 00:00:00' ON COMPLETION NOT PRESERVE ENABLE DO DELETE FROM orders;;

DELIMITER ;

DROP VIEW IF EXISTS `bills`;
CREATE TABLE `bills` (`name` varchar(40), `price` decimal(8,2));


DROP TABLE IF EXISTS `customers`;
CREATE TABLE `customers` (
  `id` int NOT NULL AUTO_INCREMENT,
  `name` varchar(40) NOT NULL,
  `note` text,
  `photo` blob,
  `extra` json DEFAULT NULL,
  `flags` bit(3) DEFAULT NULL,
  `size` int GENERATED ALWAYS AS (char_length(`name`)) VIRTUAL,
  `seen` timestamp NULL DEFAULT NULL,
  PRIMARY KEY (`id`),
  UNIQUE KEY `name` (`name`)
) ENGINE=InnoDB AUTO_INCREMENT=3 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;

INSERT INTO `customers` (`id`, `name`, `note`, `photo`, `extra`, `flags`, `size`, `seen`) VALUES
(1,	'Zoë 😀',	'it\'s\r\nUSE other;\n\\! ls -- /* \"x\" \\',	'\0�\'\"\\\n\r\Z',	'{\"a\": \"ü\"}',	CONV('101', 2, 10) + 0,	5,	'2024-06-01 12:00:00'),
(2,	'DEFINER=`a`@`b` utf8mb4_0900_ai_ci',	'',	'',	NULL,	NULL,	34,	NULL);

DROP TABLE IF EXISTS `orders`;
CREATE TABLE `orders` (
  `id` int NOT NULL,
  `customer` int DEFAULT NULL,
  `price` decimal(8,2) DEFAULT NULL,
  PRIMARY KEY (`id`),
  KEY `customer` (`customer`),
  CONSTRAINT `orders_ibfk_1` FOREIGN KEY (`customer`) REFERENCES `customers` (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;

INSERT INTO `orders` (`id`, `customer`, `price`) VALUES
(1,	1,	-9.95);

DELIMITER ;;

CREATE TRIGGER `doubling` BEFORE INSERT ON `orders` FOR EACH ROW
BEGIN SET NEW.price = NEW.price * 2; END;;

DELIMITER ;

DROP TABLE IF EXISTS `bills`;
CREATE ALGORITHM=UNDEFINED DEFINER=`root`@`localhost` SQL SECURITY DEFINER VIEW `bills` AS select `customers`.`name` AS `name`,`orders`.`price` AS `price` from (`customers` join `orders` on((`orders`.`customer` = `customers`.`id`)));

-- 2026-12-26 07:16:36
