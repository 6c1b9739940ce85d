export const helpText = `Usage: cairn store identify <exported.json | table:NAME[@WHERE]>... [--json]
       cairn store status [--json] [--table NAME] [--endpoint URL | --region REGION]
       cairn store export [FILE]   [--table NAME] [--endpoint URL | --region REGION]
       cairn store shutdown        [--table NAME] [--endpoint URL | --region REGION]
                                                 [--without STORE]... [--json]
       cairn store join REPLICA[@WHERE] [--timeout SECONDS] [--table NAME] [...]
       cairn store leave STORE          [--table NAME] [--endpoint URL | --region REGION]
       cairn store promote              [--table NAME] [--endpoint URL | --region REGION]
       cairn store repair               [--table NAME] [--endpoint URL | --region REGION]

All commands use the table directly: the service does not have to run.

identify   Finds the most up-to-date of several stores, without writing to them. A store is an exported
           status document or a table; WHERE is an endpoint's URL or an AWS region. The exit code is 0
           if one store is the best or several are equal, 2 if they can't be compared, and 1 if one
           can't be read.
status     Prints a store's status.
export     Writes the status as a document for identify, to FILE or to the output.
shutdown   Run this after the service was stopped. Marks the store and all in-sync members of its cluster
           as cleanly shut down and equal; that holds until something changes. Every member must be
           reachable, except those named with --without.
join       Adds a replica's table to the cluster of the table and copies all records to it. From then on
           calls wait for the replica, and evict it if it does not respond within SECONDS [10]. The
           service must run, because it updates the replica.
leave      Removes a replica from the cluster permanently.
promote    Makes a replica the primary of its cluster after the old primary was lost. It first finishes
           every transaction that the replica has received only in part. A replica that has not
           finished joining needs --incomplete.
repair     Run this once on a table restored from a backup, before a service uses it. It finishes
           transactions that are only partly in the backup, and lists those that it can't finish.

The options --table, --endpoint and --region take precedence over these variables:

  CAIRN_TABLE            name of the table                              [cairn]
  DYNAMODB_ENDPOINT      URL of the DynamoDB API                        [none]
  CAIRN_DATA             used without an endpoint: the data folder of
                         a local service, running or stopped            [.cairn/]
  AWS_REGION             used without an endpoint, and if the data
                         folder has no such table: DynamoDB in AWS

AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_PROFILE apply as usual.

  cairn store status                         the service of \`npm start\`, running or not
  cairn store export before.json --table cairn-prod --region eu-west-1
  cairn store identify before.json table:cairn-prod@eu-central-1
`;
