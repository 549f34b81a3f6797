-- What release ff0d5a77 has left: mariadb-dump --compact --hex-blob.
CREATE DATABASE /*!32312 IF NOT EXISTS*/ `keelson` /*!40100 DEFAULT CHARACTER SET latin1 COLLATE latin1_swedish_ci */;
USE `keelson`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_deadline` (
  `lease` bigint(20) NOT NULL,
  `until` datetime(6) NOT NULL,
  PRIMARY KEY (`lease`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_history` (
  `name` varbinary(128) NOT NULL,
  `origin` varbinary(64) NOT NULL,
  `data` longblob NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_kept` (
  `id` int(11) NOT NULL,
  `floor` bigint(20) NOT NULL,
  `deleted` bigint(20) NOT NULL,
  `freed` bigint(20) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `keelson_kept` VALUES
(1,0,0,0);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_lessor` (
  `id` int(11) NOT NULL,
  `holder` varbinary(64) NOT NULL,
  `until` datetime(6) NOT NULL,
  `turns` bigint(20) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `keelson_lessor` VALUES
(1,0x56555A355A464E425444325543554A5A55444E4541595A4B324B,'2027-01-05 19:02:53.624368',18);
SET @saved_cs_client     = @@character_set_client;
SET character_set_client = utf8mb4;
/*!50001 CREATE VIEW `keelson_live` AS SELECT
 NULL AS `key`,
 NULL AS `revision`,
 NULL AS `value` */;
SET character_set_client = @saved_cs_client;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_log` (
  `seq` bigint(20) NOT NULL,
  `position` bigint(20) NOT NULL,
  `revision` bigint(20) NOT NULL,
  `batch` varbinary(32) DEFAULT NULL,
  `begins` bigint(20) DEFAULT NULL,
  `header` varbinary(255) NOT NULL,
  `key` longblob DEFAULT NULL,
  `value` longblob DEFAULT NULL,
  `bytes` bigint(20) NOT NULL,
  `newest` bigint(20) DEFAULT NULL,
  `epoch` bigint(20) DEFAULT NULL,
  `fence` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`seq`),
  KEY `keelson_begins` (`begins`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `keelson_log` VALUES
(0,3,3,0x624124345BDFE07CC2CC1995401CFAA0,NULL,'',NULL,NULL,639,5,1,1),
(1,1,0,0x79C579E749C52C541E96AB3127D465B2F9F06C2B,1,0x010302000000000EA03800000000000000E01CAE95,NULL,NULL,117,NULL,NULL,NULL),
(2,2,2,0x86C3504E846B742FB4EEF0BBED49F555AC49BB5A,2,0x010104040004020EB2F8E9B30D000003FFBA0104C55D9763,0x6C6561736564,0x6F6C64,129,NULL,NULL,NULL),
(3,3,3,0x624124345BDFE07CC2CC1995401CFAA03A261C56,3,0x0101060600060200B6F9E9B30D000003148B72D2002014F1,0x61676564,0x796573,127,NULL,NULL,NULL),
(4,3,0,NULL,NULL,0x01030600000000FFFFFFFFFFFFFFFFFF010200000000000000C163837D,NULL,NULL,125,NULL,NULL,NULL),
(5,3,0,NULL,NULL,0x010406000082C0D489B4A8D8D0078080808080C09C8002FFFFFFFFFFFFFFFFFF010000020000000000EF8BC3AF,NULL,NULL,141,NULL,NULL,NULL);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_name` (
  `id` int(11) NOT NULL,
  `name` varbinary(64) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `keelson_name` VALUES
(1,0x63323431376465633366333663643266),
(2,0x63646638313831393465336138633332);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_reader` (
  `instance` varbinary(64) NOT NULL,
  `seq` bigint(20) NOT NULL,
  `at` datetime(6) NOT NULL,
  PRIMARY KEY (`instance`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_renewal` (
  `lease` bigint(20) NOT NULL,
  `until` datetime(6) NOT NULL,
  `expired` tinyint(1) NOT NULL,
  PRIMARY KEY (`lease`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `keelson_renewal` VALUES
(0,'2127-01-05 19:01:42.608000',0),
(7,'2027-01-05 20:01:45.511530',0);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_status` (
  `instance` varbinary(64) NOT NULL,
  `facts` blob NOT NULL,
  `at` datetime(6) NOT NULL,
  PRIMARY KEY (`instance`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `keelson_version` (
  `id` int(11) NOT NULL,
  `version` int(11) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `keelson_version` VALUES
(1,1);
USE `keelson`;
/*!50001 DROP VIEW IF EXISTS `keelson_live`*/;
/*!50001 SET @saved_cs_client          = @@character_set_client */;
/*!50001 SET @saved_cs_results         = @@character_set_results */;
/*!50001 SET @saved_col_connection     = @@collation_connection */;
/*!50001 SET character_set_client      = utf8mb4 */;
/*!50001 SET character_set_results     = utf8mb4 */;
/*!50001 SET collation_connection      = utf8mb4_general_ci */;
/*!50001 CREATE ALGORITHM=UNDEFINED */
/*!50013 DEFINER=`root`@`localhost` SQL SECURITY INVOKER */
/*!50001 VIEW `keelson_live` AS select `l`.`key` AS `key`,`l`.`revision` AS `revision`,`l`.`value` AS `value` from (`keelson_log` `l` join (select max(`keelson_log`.`seq`) AS `seq` from `keelson_log` where ascii(substr(`keelson_log`.`header`,2,1)) in (1,2) group by unhex(sha2(`keelson_log`.`key`,256))) `newest` on(`newest`.`seq` = `l`.`seq`)) where `l`.`value` is not null order by `l`.`key` */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
