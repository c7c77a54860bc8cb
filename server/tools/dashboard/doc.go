// Package dashboard serves a read-only page about a cluster: members, leaders, keyspaces, sizes, rates and alarms.
//
// It asks the members as any client does, and only while somebody looks at the page. It reads no keys and no
// values. Whatever members tell, such as names and errors, is shown as text: html/template escapes it, and the
// page may run no script but its own.
//
// Only `metastore dashboard` uses this package.
package dashboard
