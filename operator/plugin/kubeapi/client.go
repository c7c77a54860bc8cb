// Package kubeapi is the kubectl plugin's Kubernetes client. It reads and writes objects, and provides pod
// logs, exec and port forwarding. Its errors include advice for the user.
//
// It uses the dynamic client, because the typed clientsets would double the size of the binary.
package kubeapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/sanitize"
)

const (
	// fieldManager is the field manager name for the plugin's writes.
	fieldManager = "kubectl-metastore"
	// requestTimeout limits each non-streaming request to the API server.
	requestTimeout = 30 * time.Second
)

// Client is a client for one API server. It is safe for concurrent use.
type Client struct {
	restConfig    *rest.Config
	dynamicClient dynamic.Interface
	restClient    rest.Interface
}

// New creates a client. It does not connect to the API server.
func New(config *rest.Config) (*Client, error) {
	config = dynamic.ConfigFor(sanitize.WrapRESTConfig(config))
	config.QPS = 50
	config.Burst = 100
	raw, err := rest.UnversionedRESTClientFor(config)
	if err != nil {
		return nil, fmt.Errorf("create a client from the kubeconfig: %w", err)
	}
	return &Client{restConfig: config, dynamicClient: dynamic.New(raw), restClient: raw}, nil
}

// ServerVersion returns the API server's /version response.
func (c *Client) ServerVersion(ctx context.Context) ([]byte, error) {
	text, err := c.restClient.Get().AbsPath("/version").Timeout(requestTimeout).DoRaw(ctx)
	return text, wrapErrorWithAdvice("get the Kubernetes version", err)
}

// Resource is an API resource whose objects have the Go type T.
type Resource[T any] schema.GroupVersionResource

// The resources that the plugin accesses as typed objects.
var (
	Clusters    = Resource[v1alpha1.MetaStoreCluster](v1alpha1.GroupVersion.WithResource("metastoreclusters"))
	Keyspaces   = Resource[v1alpha1.MetaStoreKeyspace](v1alpha1.GroupVersion.WithResource("metastorekeyspaces"))
	Backups     = Resource[v1alpha1.MetaStoreBackup](v1alpha1.GroupVersion.WithResource("metastorebackups"))
	Schedules   = Resource[v1alpha1.MetaStoreBackupSchedule](v1alpha1.GroupVersion.WithResource("metastorebackupschedules"))
	Restores    = Resource[v1alpha1.MetaStoreRestore](v1alpha1.GroupVersion.WithResource("metastorerestores"))
	Pods        = Resource[corev1.Pod](corev1.SchemeGroupVersion.WithResource("pods"))
	PVCs        = Resource[corev1.PersistentVolumeClaim](corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"))
	Secrets     = Resource[corev1.Secret](corev1.SchemeGroupVersion.WithResource("secrets"))
	Deployments = Resource[appsv1.Deployment](appsv1.SchemeGroupVersion.WithResource("deployments"))
)

// UnstructuredResource is any resource, with objects in unstructured form.
type UnstructuredResource = Resource[unstructured.Unstructured]

// doRequest performs one request and converts the response to T.
func (k Resource[T]) doRequest(ctx context.Context, c *Client, namespace, verb, name string,
	call func(context.Context, dynamic.ResourceInterface) (*unstructured.Unstructured, error)) (*T, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	u, err := call(ctx, c.dynamicClient.Resource(schema.GroupVersionResource(k)).Namespace(namespace))
	if err != nil {
		return nil, wrapErrorWithAdvice(fmt.Sprintf("%s %s/%s", verb, k.Resource, name), err)
	}
	object := new(T)
	return object, decode(u, object)
}

// decode converts u through JSON, as typed clients do. The unstructured converter would ignore the UnmarshalJSON
// method of a string type, such as v1alpha1.FlagValue.
func decode(u *unstructured.Unstructured, object any) error {
	data, err := u.MarshalJSON()
	if err != nil {
		return err
	}
	return json.Unmarshal(data, object)
}

// Get reads an object.
func (k Resource[T]) Get(ctx context.Context, c *Client, namespace, name string) (*T, error) {
	return k.doRequest(ctx, c, namespace, "read", name,
		func(ctx context.Context, r dynamic.ResourceInterface) (*unstructured.Unstructured, error) {
			return r.Get(ctx, name, metav1.GetOptions{})
		})
}

// Create creates an object. The object's TypeMeta must be set.
func (k Resource[T]) Create(ctx context.Context, c *Client, object *T) (*T, error) {
	content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
	if err != nil {
		return nil, err
	}
	delete(content, "status")
	u := &unstructured.Unstructured{Object: content}
	return k.doRequest(ctx, c, u.GetNamespace(), "create", u.GetName()+u.GetGenerateName(),
		func(ctx context.Context, r dynamic.ResourceInterface) (*unstructured.Unstructured, error) {
			return r.Create(ctx, u, metav1.CreateOptions{FieldManager: fieldManager, FieldValidation: metav1.FieldValidationStrict})
		})
}

// PatchSpec applies fields to the object's spec as a JSON merge patch.
func (k Resource[T]) PatchSpec(ctx context.Context, c *Client, namespace, name string, fields map[string]any) (*T, error) {
	patch, err := json.Marshal(map[string]any{"spec": fields})
	if err != nil {
		return nil, err
	}
	return k.doRequest(ctx, c, namespace, "change", name,
		func(ctx context.Context, r dynamic.ResourceInterface) (*unstructured.Unstructured, error) {
			return r.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: fieldManager})
		})
}

// List returns the objects that match a label selector. An empty namespace means all namespaces.
func (k Resource[T]) List(ctx context.Context, c *Client, namespace, selector string) ([]T, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	list, err := c.dynamicClient.Resource(schema.GroupVersionResource(k)).Namespace(namespace).
		List(ctx, metav1.ListOptions{LabelSelector: selector})
	if apierrors.IsNotFound(err) && k.Group == v1alpha1.GroupVersion.Group {
		return nil,
			fmt.Errorf("list %s: %w; install or upgrade the MetaStore operator, or select another Kubernetes cluster with --context",
				k.Resource, err)
	}
	if err != nil {
		return nil, wrapErrorWithAdvice("list "+k.Resource, err)
	}
	objects := make([]T, len(list.Items))
	for i, u := range list.Items {
		if err := decode(&u, &objects[i]); err != nil {
			return nil, fmt.Errorf("read %s/%s: %w", k.Resource, u.GetName(), err)
		}
	}
	return objects, nil
}

// wrapErrorWithAdvice adds the failed step and advice for the user to err. It returns nil if err is nil.
func wrapErrorWithAdvice(step string, err error) error {
	var urlErr *url.Error
	advice := ""
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
	case apierrors.IsForbidden(err):
		advice = "; ask your Kubernetes administrator for this permission"
	case apierrors.IsUnauthorized(err):
		advice = "; log in again"
	case errors.As(err, &urlErr):
		advice = "; check that kubectl can reach the API server, or select another Kubernetes cluster with --context"
	}
	return fmt.Errorf("%s: %w%s", step, err, advice)
}
