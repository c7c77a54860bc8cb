package main

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
)

// mutualTLS holds the mTLS settings of a cluster and its clients. They share one self-signed certificate.
type mutualTLS struct {
	flags, clientFlags []string
	config             *tls.Config
	httpClient         *http.Client
}

func newMutualTLS(dir string) (*mutualTLS, error) {
	files, err := transport.SelfCert(zap.NewNop(), dir, []string{"127.0.0.1:0"}, 1, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return nil, err
	}
	config, err := transport.TLSInfo{CertFile: files.CertFile, KeyFile: files.KeyFile, TrustedCAFile: files.CertFile}.ClientConfig()
	if err != nil {
		return nil, err
	}
	t := &mutualTLS{config: config, httpClient: &http.Client{Transport: &http.Transport{TLSClientConfig: config}}}
	t.clientFlags = []string{"--cert=" + files.CertFile, "--key=" + files.KeyFile, "--cacert=" + files.CertFile}
	for _, prefix := range []string{"--", "--peer-"} {
		t.flags = append(t.flags, prefix+"cert-file="+files.CertFile, prefix+"key-file="+files.KeyFile,
			prefix+"trusted-ca-file="+files.CertFile, prefix+"client-cert-auth")
	}
	return t, nil
}
