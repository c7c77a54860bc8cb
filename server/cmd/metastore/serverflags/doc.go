// Package serverflags builds a member's config.Config from command-line flags, ETCD_* environment variables
// and a config file, following etcd's rules so that existing etcd deployments keep working.
//
// A setting may come from a flag or from its environment variable, but not both. A config file replaces both
// for etcd's settings; MetaStore's own flags still apply. All of etcd's flags are accepted, and those that do
// not apply to MetaStore are logged as having no effect (ignored.go). Flags that etcd has removed are
// rejected with the name of their replacement (legacy_settings.go).
//
// Every source is applied by setting flags in a pflag.FlagSet, so each setting is parsed in one place. Each
// flag is declared once, in register.go, and the declaration says whether it is a list and whether etcd has it.
package serverflags
