# A delivery stream to Iceberg. Step 2 changes its table and its buffer.

resource "aws_kinesis_firehose_delivery_stream" "orders" {
  name        = var.name
  destination = "iceberg"
  tags        = { step = var.step }

  iceberg_configuration {
    role_arn           = "arn:aws:iam::000000000000:role/${var.name}"
    catalog_arn        = "arn:aws:glue:us-east-1:000000000000:catalog"
    buffering_interval = var.step == 1 ? null : 60

    destination_table_configuration {
      database_name = var.name
      table_name    = "orders${var.step}"
    }

    s3_configuration {
      role_arn   = "arn:aws:iam::000000000000:role/${var.name}"
      bucket_arn = "arn:aws:s3:::${var.name}"
    }
  }
}
