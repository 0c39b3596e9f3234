# A delivery stream that was written for Redshift. Step 2 changes its password and its columns.

variable "url" { type = string }

resource "aws_kinesis_firehose_delivery_stream" "orders" {
  name        = var.name
  destination = "redshift"
  tags        = { step = var.step }

  redshift_configuration {
    role_arn           = "arn:aws:iam::000000000000:role/any"
    cluster_jdbcurl    = var.url
    username           = var.name
    password           = "password-${var.step}"
    data_table_name    = "${var.name}.orders"
    data_table_columns = var.step == 1 ? "id" : null
    copy_options       = "json 'auto' gzip"

    s3_configuration {
      role_arn           = "arn:aws:iam::000000000000:role/any"
      bucket_arn         = "arn:aws:s3:::${var.name}"
      buffering_size     = 10
      buffering_interval = 400
      compression_format = "GZIP"
    }
  }
}
