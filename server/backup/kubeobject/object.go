package kubeobject

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/fxamacker/cbor/v2"
	"google.golang.org/protobuf/encoding/protowire"
)

var (
	protobufMagic  = []byte("k8s\x00")
	encryptedMagic = []byte("k8s:enc:")
	cborMagic      = []byte{0xd9, 0xd9, 0xf7}
)

// Reference names another object.
type Reference struct {
	Kind      string `json:"kind"`
	Namespace string `json:"-"`
	Name      string `json:"name"`
	UID       string `json:"uid"`
}

// Object is a stored object.
type Object struct {
	// EncryptionPrefix is "k8s:enc:PROVIDER:VERSION:NAME:" if the value is encrypted. All other fields are then unknown.
	EncryptionPrefix string
	UID              string
	Terminating      bool
	Owners           []Reference
	// spec is empty unless the value is protobuf, as that of a built-in resource is by default.
	spec message
}

// HasMagic reports whether a value can only be from kube-apiserver.
func HasMagic(value []byte) bool {
	return bytes.HasPrefix(value, protobufMagic) || bytes.HasPrefix(value, encryptedMagic)
}

// Decode returns nil if value is not a Kubernetes object.
func Decode(value []byte) *Object {
	switch {
	case bytes.HasPrefix(value, encryptedMagic):
		const prefixFields = 5
		parts := bytes.SplitAfterN(value, []byte(":"), prefixFields+1)
		return &Object{EncryptionPrefix: string(bytes.Join(parts[:len(parts)-1], nil))}
	case bytes.HasPrefix(value, protobufMagic):
		return decodeProtobuf(message(value[len(protobufMagic):]).field(2))
	case bytes.HasPrefix(value, cborMagic):
		return decodeWith(cborMode.Unmarshal, value)
	}
	return decodeWith(json.Unmarshal, value)
}

func decodeProtobuf(object message) *Object {
	metadata := object.field(1)
	o := &Object{UID: string(metadata.field(5)), Terminating: len(metadata.field(9)) > 0, spec: object.field(2)}
	for _, owner := range metadata.fields(13) {
		o.Owners = append(o.Owners, Reference{Kind: string(owner.field(1)), Name: string(owner.field(3)), UID: string(owner.field(4))})
	}
	return o
}

// cborMode accepts byte strings, which Kubernetes uses for field names and text. The options are valid.
var cborMode, _ = cbor.DecOptions{
	ByteStringToString:  cbor.ByteStringToStringAllowed,
	FieldNameByteString: cbor.FieldNameByteStringAllowed,
	MaxNestedLevels:     10000,
}.DecMode()

func decodeWith(unmarshal func([]byte, any) error, value []byte) *Object {
	var object struct {
		Metadata struct {
			UID               string      `json:"uid"`
			DeletionTimestamp string      `json:"deletionTimestamp"`
			Owners            []Reference `json:"ownerReferences"`
		} `json:"metadata"`
	}
	if unmarshal(value, &object) != nil || object.Metadata.UID == "" {
		return nil
	}
	m := object.Metadata
	return &Object{UID: m.UID, Terminating: m.DeletionTimestamp != "", Owners: m.Owners}
}

// Claim returns the PVC that a PV is bound to. Its name is empty if there is none.
func (o *Object) Claim() Reference {
	ref := o.spec.field(4)
	return Reference{Namespace: string(ref.field(2)), Name: string(ref.field(3)), UID: string(ref.field(4))}
}

// ReclaimPolicy returns the reclaim policy of a PV, or "" if it is unknown.
func (o *Object) ReclaimPolicy() string { return string(o.spec.field(5)) }

// VolumeName returns the PV that a PVC is bound to, or "".
func (o *Object) VolumeName() string { return string(o.spec.field(3)) }

// Allocations describes the ClusterIPs and NodePorts of a Service.
func (o *Object) Allocations() (all []string) {
	for _, ip := range o.spec.fields(18) {
		if string(ip) != "None" {
			all = append(all, "ClusterIP "+string(ip))
		}
	}
	for _, port := range o.spec.fields(1) {
		if nodePort := port.number(5); nodePort != 0 {
			all = append(all, fmt.Sprint("NodePort ", nodePort))
		}
	}
	return all
}

// LeaseHolder returns the holder of a Lease, which is empty if it was released, and the duration of the Lease.
func (o *Object) LeaseHolder() (identity string, durationSeconds int) {
	return string(o.spec.field(1)), int(o.spec.number(2))
}

// message is an encoded protobuf message. Its methods ignore what follows a malformed field.
type message []byte

// fields returns the values of a field, without the length of a length-delimited one.
func (m message) fields(number protowire.Number) (all []message) {
	for len(m) > 0 {
		got, wireType, n := protowire.ConsumeField(m)
		if n < 0 {
			break
		}
		if got == number {
			value := m[protowire.SizeTag(got):n]
			if wireType == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			all = append(all, value)
		}
		m = m[n:]
	}
	return all
}

func (m message) field(number protowire.Number) message {
	if all := m.fields(number); len(all) > 0 {
		return all[len(all)-1]
	}
	return nil
}

func (m message) number(number protowire.Number) uint64 {
	value, _ := protowire.ConsumeVarint(m.field(number))
	return value
}
