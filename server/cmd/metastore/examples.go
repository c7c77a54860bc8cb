package main

// examplesByCommand holds the examples of the help texts. A test checks that each command has one that parses.
var examplesByCommand = map[string][]string{
	"metastore": {
		"metastore --data-dir=/var/lib/metastore --quota-backend-bytes=8Gi",
		"metastore ctl put greeting hello",
	},

	"metastore backup":      {"metastore backup list --from=s3://backups/store"},
	"metastore backup take": {"metastore backup take nightly-1 --to=/backups --endpoints=http://127.0.0.1:2379"},
	"metastore backup follow": {
		"metastore backup follow changes --to=s3://backups/store --endpoints=http://127.0.0.1:2379",
	},
	"metastore backup verify": {"metastore backup verify nightly-1 --from=/backups --restore-test"},
	"metastore backup restore": {
		"metastore backup restore nightly-1 --from=/backups --data-dir=restored",
		"metastore backup restore changes --from=/backups --data-dir=restored --until=2026-01-02T13:03:00Z",
	},
	"metastore backup load": {
		"metastore backup load nightly-1 --from=/backups --endpoints=https://shop.stores.example.org:2379",
	},
	"metastore backup undo":   {"metastore backup undo --data-dir=/var/lib/metastore --once=incident-1"},
	"metastore backup finish": {"metastore backup finish --data-dir=/var/lib/metastore --once=incident-1"},
	"metastore backup delete": {"metastore backup delete nightly-1 --from=/backups"},
	"metastore backup list":   {"metastore backup list --from=/backups --json"},

	"metastore bench": {"metastore bench put --connections=10 --in-flight=1000 --value-size=1Ki"},

	"metastore check": {"metastore check /var/lib/metastore"},

	"metastore dashboard": {"metastore dashboard --listen=127.0.0.1:8080"},

	"metastore diff": {
		"metastore diff --prefix=/config/ --since=4711",
		"metastore diff --prefix=/registry/ --since=2h --only=deleted --from=/backups --name=changes",
	},
	"metastore history": {
		"metastore history /config/app",
		"metastore history /config/app --from=/backups --name=changes --print-value=4711",
	},
	"metastore recover": {
		"metastore recover /config/app",
		"metastore recover --prefix=/config/ --until-revision=4711 --overwrite --apply",
		"metastore recover --kubernetes-namespace=shop --from=/backups --name=changes",
	},

	"metastore gateway":       {"metastore gateway start --discovery-srv=example.org"},
	"metastore gateway start": {"metastore gateway start --endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379"},

	"metastore grpc-proxy":       {"metastore grpc-proxy start --namespace=/shop/"},
	"metastore grpc-proxy start": {"metastore grpc-proxy start --endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379"},

	"metastore group":      {"metastore group list"},
	"metastore group add":  {"metastore group add"},
	"metastore group list": {"metastore group list --json"},

	"metastore keyspace": {
		"metastore keyspace create shop",
		"metastore keyspace list",
	},
	"metastore keyspace create":   {"metastore keyspace create shop --quota-bytes=1Gi --history=1h"},
	"metastore keyspace list":     {"metastore keyspace list --deleted"},
	"metastore keyspace get":      {"metastore keyspace get shop --json"},
	"metastore keyspace set":      {"metastore keyspace set shop --quota-bytes=2Gi --requests-per-second=500"},
	"metastore keyspace compact":  {"metastore keyspace compact shop --revision=1200"},
	"metastore keyspace disarm":   {"metastore keyspace disarm shop"},
	"metastore keyspace move":     {"metastore keyspace move shop 2"},
	"metastore keyspace delete":   {"metastore keyspace delete shop"},
	"metastore keyspace undelete": {"metastore keyspace undelete shop --as=shop-old"},
	"metastore keyspace import":   {"metastore keyspace import shop snapshot.db --quota-bytes=1Gi"},
	"metastore keyspace restore":  {"metastore keyspace restore shop snapshot.db"},
	"metastore keyspace export":   {"metastore keyspace export shop snapshot.db"},

	"metastore replica": {
		"metastore replica start --source-endpoints=http://etcd.example.org:2379",
		"metastore replica status",
	},
	"metastore replica start": {
		"metastore replica start shop --source-endpoints=https://10.0.0.1:2379 --source-cacert=ca.crt",
	},
	"metastore replica status":  {"metastore replica status shop --json"},
	"metastore replica promote": {"metastore replica promote shop"},
	"metastore replica detach":  {"metastore replica detach shop"},
	"metastore replica abort":   {"metastore replica abort shop"},
	"metastore replica unfence": {"metastore replica unfence shop --endpoints=http://source.example.org:2379"},

	"metastore snapshot":         {"metastore snapshot status snapshot.db"},
	"metastore snapshot restore": {"metastore snapshot restore snapshot.db --data-dir=restored"},
	"metastore snapshot status":  {"metastore snapshot status snapshot.db --write-out=table"},

	"metastore top": {"metastore top --once --duration=10s"},

	"metastore upgrade":        {"metastore upgrade status"},
	"metastore upgrade status": {"metastore upgrade status --json"},
	"metastore upgrade finish": {"metastore upgrade finish"},

	"metastore usage": {"metastore usage /registry/secrets/ --limit=30"},

	"metastore version": {"metastore version --json"},
}
