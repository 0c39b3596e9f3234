# What the scripts in LocalStack's init/ready.d would create.
streams:
  jobs:
    shards: 2
queues:
  mail:
    stream: jobs
functions:
  mail: {}
