//go:build rocksdb

#include "shim.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "rocksdb/db.h"
#include "rocksdb/listener.h"

// This copy of the C API's handle must match the one in shim.cc.
struct rocksdb_options_t {
  rocksdb::Options rep;
};

extern "C" void msCorruptCompaction(uintptr_t report, char* text);
extern "C" void msCorruptCompactionsDone(uintptr_t report);

namespace {

// tolerated is whether the compaction on this thread may fail with corruption.
thread_local bool tolerated = false;

// CorruptCompactions keeps the database writable after a compaction has read a corrupt block. Such a
// compaction changes nothing, and RocksDB retries it after a second. Once flushes or writes would have to
// wait for it, which would be forever, the error takes effect and fails them.
class CorruptCompactions : public rocksdb::EventListener {
 public:
  explicit CorruptCompactions(uintptr_t report) : report_(report) {}
  ~CorruptCompactions() override { msCorruptCompactionsDone(report_); }

  void OnCompactionCompleted(rocksdb::DB* db, const rocksdb::CompactionJobInfo& job) override {
    tolerated = job.status.IsCorruption() && !NextFlushStalls(db, job.cf_name);
    if (tolerated) msCorruptCompaction(report_, job.status.ToString().data());
  }

  // For a failed compaction, OnBackgroundError follows OnCompactionCompleted on the same thread.
  void OnBackgroundError(rocksdb::BackgroundErrorReason reason, rocksdb::Status* error) override {
    const bool corrupt_compaction = reason == rocksdb::BackgroundErrorReason::kCompaction && error->IsCorruption();
    if (std::exchange(tolerated, false) && corrupt_compaction) *error = rocksdb::Status::OK();
  }

 private:
  static bool NextFlushStalls(rocksdb::DB* db, const std::string& family) {
    uint64_t delayed_rate = 0;
    db->GetIntProperty(rocksdb::DB::Properties::kActualDelayedWriteRate, &delayed_rate);
    std::vector<rocksdb::LiveFileMetaData> files;
    db->GetLiveFilesMetaData(&files);
    const auto level0 = std::count_if(files.begin(), files.end(),
                                      [&](const auto& f) { return f.level == 0 && f.column_family_name == family; });
    return delayed_rate > 0 || level0 + 1 >= db->GetOptions().level0_slowdown_writes_trigger;
  }

  const uintptr_t report_;
};

}  // namespace

void ms_tolerate_corrupt_compactions(rocksdb_options_t* options, uintptr_t report) {
  options->rep.listeners.push_back(std::make_shared<CorruptCompactions>(report));
}

void ms_tolerate_corruption_on_thread(int tolerate) { tolerated = tolerate; }
