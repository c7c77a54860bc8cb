//go:build rocksdb

#include "shim.h"

#ifdef __GLIBC__
#include <malloc.h>
#endif
#include <sys/mman.h>

#include <algorithm>
#include <mutex>
#include <new>
#include <vector>

// Memtables grow in arena blocks of kArenaBlock bytes; see arenaBlockBytes in compaction_sizes.go. This
// file replaces the global array new and delete operators, so that a new memtable reuses the blocks of
// the previous one. For a small row, getting fresh memory from the OS costs as much as all other work
// combined.

namespace {

constexpr size_t kArenaBlock = 256 << 10;

// Blocks is the pool of arena blocks that no memtable is using.
struct Blocks {
  std::mutex mu;
  std::vector<void*> spare;
  // idle is the minimum size of spare since the last call to ms_free_blocks.
  size_t idle = 0;
};

Blocks& BlockPool() {
  static auto* blocks = new Blocks;  // never deleted, because arrays may be freed until the process exits
  return *blocks;
}

// Populate faults in all pages of a block with one system call, which is much cheaper than one page
// fault per page.
void Populate(char* block) {
#ifdef MADV_POPULATE_WRITE
  constexpr uintptr_t kPage = 4096;
  char* from = block + (-reinterpret_cast<uintptr_t>(block) & (kPage - 1));
  madvise(from, (block + kArenaBlock - from) & ~(kPage - 1), MADV_POPULATE_WRITE);  // older kernels reject this
#endif
}

}  // namespace

void* operator new[](size_t n) {
  if (n != kArenaBlock) return operator new(n);
  Blocks& blocks = BlockPool();
  {
    std::lock_guard<std::mutex> lock(blocks.mu);
    if (!blocks.spare.empty()) {
      void* block = blocks.spare.back();
      blocks.spare.pop_back();
      blocks.idle = std::min(blocks.idle, blocks.spare.size());
      return block;
    }
  }
  char* block = static_cast<char*>(operator new(n));
  Populate(block);
  return block;
}

#ifdef __GLIBC__
void operator delete[](void* array) noexcept {
  if (array == nullptr) return;
  // Any array of about the right size can serve as a block.
  const size_t size = malloc_usable_size(array);
  if (size < kArenaBlock || size > kArenaBlock + 4096) {
    operator delete(array);
    return;
  }
  Blocks& blocks = BlockPool();
  std::lock_guard<std::mutex> lock(blocks.mu);
  blocks.spare.push_back(array);
}

void operator delete[](void* array, size_t) noexcept { operator delete[](array); }
#endif

size_t ms_free_blocks() {
  Blocks& blocks = BlockPool();
  std::vector<void*> unused;
  size_t left;
  {
    std::lock_guard<std::mutex> lock(blocks.mu);
    // The least recently used blocks are at the front.
    const auto end = blocks.spare.begin() + blocks.idle;
    unused.assign(blocks.spare.begin(), end);
    blocks.spare.erase(blocks.spare.begin(), end);
    left = blocks.idle = blocks.spare.size();
  }
  for (void* block : unused) operator delete(block);
  return left;
}

void ms_release_free_memory() {
#ifdef __GLIBC__
  malloc_trim(0);
#endif
}
