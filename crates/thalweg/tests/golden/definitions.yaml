# The definitions of a Thalweg cluster. `thalweg apply FILE` makes a cluster match them.

connections:
  lake:
    url: http://RECEIVER
    region: eu-west-1
    key_id: lake
    secret: {env: CONNECTION_LAKE_SECRET}
    no_checksums: true

schemas:
  shop/orders:
    columns: customer string, total decimal(10,2)

functions:
  clean:
    call_timeout: 1min 30s
    secret: {env: FUNCTION_CLEAN_SECRET}
  mail:
    url: http://RECEIVER
    concurrency: 4

streams:
  clicks:
    shards: 1
    replication: 1
    durability: os
    mode: on-demand
    distribution: auto
    limits: kinesis
  orders:
    shards: 2
    retention: 7d
    replication: 1
    max_record_size: 2MiB
    max_size: 50GiB
    when_full: drop-oldest
    shard_limits:
      write_bytes: 5MB
      read_calls: 9
    shard_metrics: [IncomingBytes, OutgoingRecords]
    encryption_key: alias/orders
    tags:
      country: 'no'
      empty: ''
      env: prod
      team: Käufer

consumers:
  orders/search:
    tags:
      team: search

groups:
  orders/billing: {}
  orders/failed:
    from: latest
    where: status = 'failed'

queues:
  invoices:
    stream: orders
    visibility: 2min
    max_receives: 0
    delay: 5s
    time_limit: 1h
    paused: true
    tags:
      team: billing

triggers:
  chat:
    stream: orders
    url: {env: TRIGGER_CHAT_URL}
    secret: {env: TRIGGER_CHAT_SECRET}
    headers:
      authorization: {env: TRIGGER_CHAT_HEADERS_AUTHORIZATION}
    where: total > 80
    filters: ['{"data":{"type":["paid"]}}']
    batch_size: 7
    batch_bytes: 100kB
    window: 1s
    lanes: 2
    dead_letters: clicks
    retries: 0
    max_age: 6h
    halve: true
  mail:
    stream: orders
    function: mail
    paused: true

deliveries:
  archive:
    stream: orders
    to: s3://lake/customer=!{partitionKeyFromQuery:customer}/
    connection: lake
    every: 1min
    format: parquet
    compress: zstd
    schema: shop/orders
    partition_by:
      customer: '.customer'
    time_zone: Europe/Berlin
    hold: 3d
    parquet:
      case_sensitive: true
    paused: true
  logs:
    stream: clicks
    to: file:///logs/
    format: json-lines
    decompress: gzip
    extract: cloudwatch-logs
    split: lines
    function: clean
    function_retries: 0
