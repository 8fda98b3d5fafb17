"""Topics as Iceberg tables, read by pyiceberg, DuckDB and Spark."""
