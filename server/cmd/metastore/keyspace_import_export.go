package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/sys/disk"
)

func (c *connectionFlags) newKeyspaceImportCommand() *cobra.Command {
	var k keyspaceSettingsFlags
	var skipHash bool
	cmd := c.newKeyspaceRPCCommand("import NAME FILE", "Create a keyspace from an etcd or MetaStore snapshot file", 2,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			settings, err := k.changedSettings(cmd.Flags())
			if err != nil {
				return err
			}
			return uploadSnapshotFile(ctx, cmd, s, args[1],
				&metastorepb.KeyspaceImportRequest{Name: args[0], Settings: settings, SkipHashCheck: skipHash})
		})
	k.register(cmd.Flags())
	registerSkipHashCheckFlag(cmd.Flags(), &skipHash)
	return withoutDefaultTimeout(c, cmd)
}

func registerSkipHashCheckFlag(fs *pflag.FlagSet, skip *bool) {
	fs.BoolVar(skip, "skip-hash-check", false, "Skip the checksum check. Required if the file was copied from an etcd data directory.")
}

func (c *connectionFlags) newKeyspaceRestoreCommand() *cobra.Command {
	var skipHash bool
	cmd := c.newKeyspaceRPCCommand("restore NAME FILE", "Replace the contents of a keyspace with a snapshot file", 2,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			return uploadSnapshotFile(ctx, cmd, s, args[1],
				&metastorepb.KeyspaceImportRequest{Name: args[0], Restore: true, SkipHashCheck: skipHash})
		})
	registerSkipHashCheckFlag(cmd.Flags(), &skipHash)
	return withoutDefaultTimeout(c, withConfirmation(cmd, "All current data in keyspace %s will be replaced."))
}

// uploadSnapshotFile streams a snapshot file to the Import RPC and prints the result. r is the first request of the
// stream.
func uploadSnapshotFile(
	ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, path string, r *metastorepb.KeyspaceImportRequest,
) error {
	f, err := etcdsnap.OpenDecompressingReader(path)
	if err != nil {
		return usageError(err)
	}
	defer func() { _ = f.Close() }() // a close error is harmless after only reading
	done, err := backup.UploadSnapshot(ctx, s, f, r)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if wantsJSON(cmd) {
		return printJSON(out, done)
	}
	if done.Leaseless > 0 {
		fmt.Fprintf(out, "%d keys were imported without their lease, which the file does not contain.\n", done.Leaseless)
	}
	_, err = fmt.Fprintf(out, "Keyspace %s is ready: %d keys at revision %d.\n", done.Keyspace.Name,
		done.Keyspace.Keys, done.Keyspace.Revision)
	return err
}

func (c *connectionFlags) newKeyspaceExportCommand() *cobra.Command {
	return withoutDefaultTimeout(c,
		c.newKeyspaceRPCCommand("export NAME FILE", "Export a keyspace to a snapshot file that etcd's tools can restore", 2,
			func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) (err error) {
				f, err := os.CreateTemp(filepath.Dir(args[1]), filepath.Base(args[1])+".part-*")
				if err != nil {
					return usageError(err)
				}
				defer func() {
					if err != nil {
						err = errors.Join(err, os.Remove(f.Name()))
					}
				}()
				stream, err := s.Export(ctx, &metastorepb.KeyspaceExportRequest{Name: args[0]})
				w := disk.SyncingWriter{File: f}
				for err == nil {
					var r *metastorepb.KeyspaceExportResponse
					if r, err = stream.Recv(); err == nil {
						_, err = w.Write(r.Blob)
					}
				}
				if errors.Is(err, io.EOF) {
					err = f.Sync()
				}
				if err = errors.Join(err, f.Close()); err != nil {
					return err
				}
				if err := os.Rename(f.Name(), args[1]); err != nil {
					return err
				}
				result := map[string]string{"name": args[0], "file": args[1]}
				return printResult(cmd, result, "Keyspace %s was exported to %s.\n", args[0], args[1])
			}))
}
