package sqllog

// NoMySQLTimeLimit continues a SET statement, and lifts the server's time limit for the session's
// statements. The first comment is for MySQL, the second for MariaDB.
const NoMySQLTimeLimit = " /*!50708 , max_execution_time = 0 */ /*M!100101 , max_statement_time = 0 */"
