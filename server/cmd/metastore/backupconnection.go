package main

import (
	"os"

	"github.com/spf13/pflag"
)

func (f *backupFlags) storeFlags(fs *pflag.FlagSet, flag, what string) {
	fs.StringVar(&f.location.URL, flag, "", what+": a folder or s3://BUCKET/PREFIX.")
	fs.StringVar(&f.location.S3.Endpoint, "s3-endpoint", "", "URL of S3-compatible storage; Amazon's when not given.")
	fs.StringVar(&f.location.S3.Region, "s3-region", "", "Its region.")
	fs.StringVar(&f.location.S3.CAFile, "s3-ca-file", "", "CA that its certificate is checked against.")
}

func (f *backupFlags) memberFlags(fs *pflag.FlagSet) {
	fs.StringSliceVar(&f.members.Endpoints, "endpoints", nil, "Client URLs of all members, with commas between.")
	fs.StringVar(&f.members.TLS.TrustedCAFile, "cacert", "", "CA that the members' certificates are checked against.")
	fs.StringVar(&f.members.TLS.CertFile, "cert", "", "Certificate to show to members.")
	fs.StringVar(&f.members.TLS.KeyFile, "key", "", "Its key.")
	fs.StringVar(&f.members.User, "user", "", "User to speak to members as; the password is in METASTORE_PASSWORD.")
}

// readEnvironment reads the credentials, which are never passed as flags.
func (f *backupFlags) readEnvironment() {
	for _, v := range []struct {
		to   *string
		name string
	}{
		{&f.location.S3.AccessKeyID, "AWS_ACCESS_KEY_ID"}, {&f.location.S3.SecretAccessKey, "AWS_SECRET_ACCESS_KEY"},
		{&f.location.S3.SessionToken, "AWS_SESSION_TOKEN"}, {&f.members.Password, "METASTORE_PASSWORD"},
	} {
		*v.to = os.Getenv(v.name)
	}
}
