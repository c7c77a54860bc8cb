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

// Memtables grow by arrays of kArenaBlock bytes, see arenaBlockBytes in pieces.go. This file
// replaces the operators for all arrays, so that the next memtable uses the arrays of the last
// one again. New memory from the system costs as much as all else about a small row.

namespace {

constexpr size_t kArenaBlock = 256 << 10;

// Blocks are the arrays that no memtable uses.
struct Blocks {
  std::mutex mu;
  std::vector<void*> spare;
  // idle is the least that spare has had since the last call of ms_free_blocks.
  size_t idle = 0;
};

Blocks& TheBlocks() {
  static auto* blocks = new Blocks;  // never deleted, since arrays may be freed until the end
  return *blocks;
}

// Populate has the system give all pages of a block in one call, which costs much less than a
// page fault for each.
void Populate(char* block) {
#ifdef MADV_POPULATE_WRITE
  constexpr uintptr_t kPage = 4096;
  char* from = block + (-reinterpret_cast<uintptr_t>(block) & (kPage - 1));
  madvise(from, (block + kArenaBlock - from) & ~(kPage - 1), MADV_POPULATE_WRITE);  // older systems refuse
#endif
}

}  // namespace

void* operator new[](size_t n) {
  if (n != kArenaBlock) return operator new(n);
  Blocks& blocks = TheBlocks();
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
  // An array of nearly the same size will do, too.
  const size_t size = malloc_usable_size(array);
  if (size < kArenaBlock || size > kArenaBlock + 4096) {
    operator delete(array);
    return;
  }
  Blocks& blocks = TheBlocks();
  std::lock_guard<std::mutex> lock(blocks.mu);
  blocks.spare.push_back(array);
}

void operator delete[](void* array, size_t) noexcept { operator delete[](array); }
#endif

size_t ms_free_blocks() {
  Blocks& blocks = TheBlocks();
  std::vector<void*> unused;
  size_t left;
  {
    std::lock_guard<std::mutex> lock(blocks.mu);
    // The last ones were used last.
    const auto end = blocks.spare.begin() + blocks.idle;
    unused.assign(blocks.spare.begin(), end);
    blocks.spare.erase(blocks.spare.begin(), end);
    left = blocks.idle = blocks.spare.size();
  }
  for (void* block : unused) operator delete(block);
  return left;
}
