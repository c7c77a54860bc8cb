# Not included: restore_in_place.yaml and restore_keyspace.yaml, which can replace the data of a
# running cluster or keyspace; and keyspace_apiserver.yaml, metastore_replica.yaml and the hosts
# directory, which require third-party software.
resources:
- metastore_one.yaml
- metastore_three.yaml
- metastore_memory.yaml
- restore_new_cluster.yaml
- backup.yaml
- backup_schedule.yaml
- backup_changes.yaml
- restore_moment.yaml
- keyspace.yaml
- backup_keyspace.yaml
