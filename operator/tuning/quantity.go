package tuning

import "k8s.io/apimachinery/pkg/api/resource"

func overrideBytesIfSet(to *int64, from *resource.Quantity) {
	if from != nil {
		*to = from.Value()
	}
}

func overrideIntIfSet(to *int32, from *int32) {
	if from != nil {
		*to = *from
	}
}

// percentOfBytes returns p percent of bytes. It divides first, so that large sizes do not overflow.
func percentOfBytes(bytes int64, p int64) int64 { return bytes/100*p + bytes%100*p/100 }

func roundDownToMiB(bytes int64) int64 { return bytes / mib * mib }

// formatBytes formats a size as a Kubernetes quantity, such as 2Gi.
func formatBytes(bytes int64) string { return resource.NewQuantity(bytes, resource.BinarySI).String() }
