package v1alpha1_test

import (
	"testing"

	"metastore.io/metastore/hack/test/userenv"
)

func TestMain(m *testing.M) {
	userenv.Clear()
	m.Run()
}
