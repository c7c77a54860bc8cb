//go:build rocksdb

#include "shim.h"

#include <memory>

#include "rocksdb/flush_block_policy.h"
#include "rocksdb/options.h"
#include "rocksdb/table.h"

// This copy of the C API's handle must match the one in shim.cc.
struct rocksdb_options_t {
  rocksdb::Options rep;
};

namespace {

// BlockPolicy ends an SST data block at the configured block size, or at MS_LARGE_ROW_BYTES if the next
// or the previous row is large. Rows are stored in revision order, so a list reads them in random order,
// and would otherwise decompress several large rows for each one that it needs. Readers do not depend on
// where blocks end, so the SST format is unchanged.
class BlockPolicy : public rocksdb::FlushBlockPolicy {
 public:
  explicit BlockPolicy(size_t block_bytes) : block_bytes_(block_bytes) {}

  // Update reports whether the row starts a new block.
  bool Update(const rocksdb::Slice& key, const rocksdb::Slice& value) override {
    const bool large = value.size() >= MS_LARGE_ROW_BYTES;
    const bool flush = bytes_ >= (large || previous_large_ ? size_t{MS_LARGE_ROW_BYTES} : block_bytes_);
    bytes_ = (flush ? 0 : bytes_) + key.size() + value.size();
    previous_large_ = large;
    return flush;
  }

 private:
  const size_t block_bytes_;
  size_t bytes_ = 0;  // the size of the rows in the current block
  bool previous_large_ = false;
};

class BlockPolicyFactory : public rocksdb::FlushBlockPolicyFactory {
 public:
  const char* Name() const override { return "MetaStoreBlockPolicyFactory"; }
  rocksdb::FlushBlockPolicy* NewFlushBlockPolicy(const rocksdb::BlockBasedTableOptions& options,
                                                 const rocksdb::BlockBuilder&) const override {
    return new BlockPolicy(options.block_size);
  }
};

}  // namespace

void ms_separate_large_rows(rocksdb_options_t* options) {
  rocksdb::BlockBasedTableOptions table = *options->rep.table_factory->GetOptions<rocksdb::BlockBasedTableOptions>();
  table.flush_block_policy_factory = std::make_shared<BlockPolicyFactory>();
  options->rep.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
}
