using Cairn.Store.Devices;
using Cairn.Store.Rings;

namespace Cairn.Store.Index;

/// <summary>
/// The pages of tables that one operation has read or needs. An operation that holds the store's lock only notes what
/// is missing. It then releases the lock, reads all of that at once, and starts again. Not thread-safe.
/// </summary>
internal sealed class PageSet(TableFiles files, AlignedBufferPool buffers) : IDisposable
{
    private const int MaxBlockingRanges = 32;

    private readonly List<PageRange> _ranges = [];

    /// <summary>Whether missing pages are read immediately instead of being noted.</summary>
    public bool IsBlocking { get; set; }

    /// <summary>
    /// Whether to bypass the kernel's page cache, which otherwise is the second level of the index's cache.
    /// </summary>
    public bool IsDirect { get; init; }

    public bool HasMissing { get; private set; }

    public bool IsEmpty => _ranges.Count == 0;

    /// <summary>The number of reads that have been started.</summary>
    public long Reads { get; private set; }

    /// <summary>
    /// Gets the checksum-verified payload of the block that starts at a page. The payload is valid until the next call.
    /// A missing block is requested. It is read at once if <see cref="IsBlocking"/> is set, and otherwise later.
    /// </summary>
    /// <param name="readPages">The number of pages to read if the block is missing.</param>
    /// <returns>False if the block has been requested, but not read yet.</returns>
    /// <exception cref="StoreFailedException">The block is corrupt or unreadable.</exception>
    public bool TryGet(IndexTable table, int page, int readPages, out ReadOnlySpan<byte> payload)
    {
        payload = default;
        PageRange range = Find(table.Id, page) ?? Add(table, page, readPages, IsDirect);

        // A block that extends past the pages read is requested whole, and a damaged one is retried directly from disk
        // before that throws. A blocking set reads the new range at once, so the loop checks it too.
        while (range.IsRead)
        {
            range.IsUsed = true;
            switch (VerifyBlock(range, table, page, out int blockPages, out payload))
            {
                case BlockState.Intact:
                    return true;
                case BlockState.CutOff:
                    range = RequestWholeBlock(range, table, page, blockPages, readPages);
                    break;
                case BlockState.Damaged:
                    range = RequestDirectRetryOrThrow(range, table, page);
                    break;
            }
        }

        return false;
    }

    /// <summary>Checks the block that starts at a page, in a range of pages that has been read.</summary>
    /// <param name="blockPages">The length of the block, unless it is damaged.</param>
    /// <param name="payload">The content of the block, if it is intact.</param>
    private static BlockState VerifyBlock(
        PageRange range,
        IndexTable table,
        int page,
        out int blockPages,
        out ReadOnlySpan<byte> payload
    )
    {
        blockPages = 0;
        payload = default;
        ReadOnlySpan<byte> bytes = range.GetBytesFrom(page);
        if (range.Error is not null)
        {
            return BlockState.Damaged;
        }

        blockPages = BlockFrame.ReadPageCount(bytes, table, page);
        bool hasValidHeader = blockPages > 0;
        if (!hasValidHeader)
        {
            return BlockState.Damaged;
        }

        int blockBytes = blockPages * BlockFrame.PageBytes;
        if (blockBytes > bytes.Length)
        {
            return BlockState.CutOff;
        }

        payload = BlockFrame.Open(bytes[..blockBytes]);
        bool hasValidChecksum = !payload.IsEmpty;
        return hasValidChecksum ? BlockState.Intact : BlockState.Damaged;
    }

    /// <summary>Requests a block again in full, because it continues beyond the pages that were read.</summary>
    private PageRange RequestWholeBlock(PageRange tooShort, IndexTable table, int page, int blockPages, int readPages)
    {
        bool isLastAttempt = tooShort.IsLastAttemptFor(page);
        int pages = isLastAttempt ? blockPages : Math.Max(blockPages, readPages);
        PageRange range = Add(table, page, pages, tooShort.IsDirect);
        range.IsLastAttempt = isLastAttempt;
        return range;
    }

    /// <summary>
    /// Requests a bad page again, alone and directly from the disk. The cached page may be bad while the disk is
    /// intact, and a read error may be that of a neighboring block.
    /// </summary>
    /// <exception cref="StoreFailedException">The failed read was already such a retry.</exception>
    private PageRange RequestDirectRetryOrThrow(PageRange failed, IndexTable table, int page)
    {
        if (failed.IsLastAttemptFor(page))
        {
            throw CreateCorruptionException(table, page, failed.Error);
        }

        failed.File.InvalidateCache((long)page * BlockFrame.PageBytes, BlockFrame.PageBytes);
        return Add(table, page, pages: 1, isDirect: true);
    }

    /// <summary>Reads the missing pages on the calling thread, in one batch as far as possible.</summary>
    public void ReadMissing()
    {
        // This drops the pages that the last attempt did not use, and returns the ranges that have not been read.
        PageRange[] missing = PrepareNextAttempt();

        // The batch goes through the kernel's page cache, which the whole set or a single range may bypass (IsDirect).
        if (missing.Length > 1 && !IsDirect)
        {
            PageRange[] buffered = Array.FindAll(missing, static r => !r.IsDirect);
            BlockRead[] requests = Array.ConvertAll(buffered, static r => r.Request);
            bool[] isRead = BatchReader.TryRead(requests, usesPageCache: true);
            for (int i = 0; i < buffered.Length; i++)
            {
                buffered[i].IsRead = isRead[i];
            }
        }

        // The remaining ranges are read one at a time. Read does nothing for those that the batch has completed.
        foreach (PageRange range in missing)
        {
            range.Read();
        }
    }

    /// <summary>
    /// Starts reading the missing pages through the calling thread's ring, or else on the thread pool. It calls
    /// <paramref name="onRead"/> once, when all of them have been read.
    /// </summary>
    public void ReadMissing(Action onRead)
    {
        DiskRing? ring = DiskRing.Current;
        if (ring is null || !CanSubmitMissing(ring))
        {
            ReadMissingOnThreadPool(onRead);
            return;
        }

        ReadViaRing(ring, PrepareNextAttempt(), onRead);
    }

    private void ReadMissingOnThreadPool(Action onRead)
    {
        ThreadPool.UnsafeQueueUserWorkItem(
            _ =>
            {
                ReadMissing();
                onRead();
            },
            state: null
        );
    }

    /// <summary>Submits the reads to a ring, and calls <paramref name="onRead"/> after the last one.</summary>
    private static void ReadViaRing(DiskRing ring, PageRange[] missing, Action onRead)
    {
        if (missing is [PageRange only])
        {
            only.Read(ring, onRead);
            return;
        }

        ReadSeveralViaRing(ring, missing, onRead);
    }

    private static void ReadSeveralViaRing(DiskRing ring, PageRange[] missing, Action onRead)
    {
        // While the ring's own thread is busy, the commit thread polls it too, so the reads can complete concurrently.
        int unfinishedReads = missing.Length;
        Action onRangeRead = () =>
        {
            if (Interlocked.Decrement(ref unfinishedReads) == 0)
            {
                onRead();
            }
        };

        foreach (PageRange range in missing)
        {
            range.Read(ring, onRangeRead);
        }
    }

    /// <summary>Releases all pages. The set can be used again afterwards.</summary>
    public void Dispose() => Release(static _ => true);

    private bool CanSubmitMissing(DiskRing ring) =>
        ring.FreeReadSlots >= CountMissing() && _ranges.TrueForAll(static r => r.IsRead || r.CanUseRing);

    private int CountMissing() => _ranges.Count(static r => !r.IsRead);

    private static StoreFailedException CreateCorruptionException(IndexTable table, int page, Exception? readError)
    {
        string reason = readError?.Message ?? "checksum mismatch";
        return new StoreFailedException(
            $"the index is corrupt: {reason} in {IndexTable.GetFileName(table.Id)} "
                + $"at offset {(long)page * BlockFrame.PageBytes}; rebuild this OSD from its peers",
            readError
        );
    }

    /// <summary>
    /// Returns the ranges to read for the next attempt. It also drops the pages that the last attempt did not use, so
    /// that a long scan holds only a few.
    /// </summary>
    private PageRange[] PrepareNextAttempt()
    {
        Release(static r => r.IsRead && !r.IsUsed);
        HasMissing = false;

        PageRange[] missing = new PageRange[CountMissing()];
        int count = 0;
        foreach (PageRange range in _ranges)
        {
            range.IsUsed = false;
            if (!range.IsRead)
            {
                missing[count] = range;
                count++;
            }
        }

        return missing;
    }

    /// <summary>Returns the most recently added range that includes a page, or null.</summary>
    private PageRange? Find(ulong table, int page)
    {
        for (int i = _ranges.Count - 1; i >= 0; i--)
        {
            PageRange range = _ranges[i];
            if (range.Table == table && page >= range.Page && page < range.Page + range.Pages)
            {
                return range;
            }
        }

        return null;
    }

    /// <summary>
    /// Requests <paramref name="pages"/> pages from <paramref name="page"/> onward, past the kernel's page cache if
    /// <paramref name="isDirect"/> is set. A blocking set reads them at once. Any other set notes that they are
    /// missing, so that the caller reads them and repeats its query.
    /// </summary>
    private PageRange Add(IndexTable table, int page, int pages, bool isDirect)
    {
        pages = Math.Min(pages, table.Pages - page);
        IBlockFile file = files.Get(table.Id);
        AlignedBuffer buffer = buffers.Rent(pages * BlockFrame.PageBytes);
        PageRange range = new(file, table.Id, page, pages, buffer, isDirect);
        Reads++;

        if (IsBlocking)
        {
            // Other sets drop unused ranges between attempts. A blocking set makes only one attempt, so it limits its
            // ranges here.
            MakeRoomForRangeOf(table.Id);
            range.Read();
        }
        else
        {
            HasMissing = true;
        }

        _ranges.Add(range);
        return range;
    }

    /// <summary>Releases the previous range of a table, or all ranges if a blocking set has too many.</summary>
    private void MakeRoomForRangeOf(ulong table)
    {
        bool isFull = _ranges.Count >= MaxBlockingRanges;
        Release(r => isFull || r.Table == table);
    }

    private void Release(Predicate<PageRange> predicate)
    {
        foreach (PageRange range in _ranges)
        {
            if (predicate(range))
            {
                buffers.Return(range.Buffer);
            }
        }

        _ranges.RemoveAll(predicate);
    }

    private enum BlockState
    {
        Intact,

        /// <summary>The block continues beyond the pages that were read.</summary>
        CutOff,

        /// <summary>The read has failed, or the header or the checksum is wrong.</summary>
        Damaged,
    }

    /// <summary>Consecutive pages of a table that are read with one request.</summary>
    private sealed class PageRange(
        IBlockFile file,
        ulong table,
        int page,
        int pages,
        AlignedBuffer buffer,
        bool isDirect
    ) : IRingWaiter
    {
        private Action? _onRead;

        public IBlockFile File => file;

        public ulong Table => table;

        public int Page => page;

        public int Pages => pages;

        public AlignedBuffer Buffer => buffer;

        public bool IsDirect => isDirect;

        public Span<byte> Bytes => buffer.Span[..(pages * BlockFrame.PageBytes)];

        public BlockRead Request => new(file, (long)page * BlockFrame.PageBytes, buffer.AsIoBuffer(Bytes.Length));

        public bool CanUseRing => !isDirect && Request.Locate() is not null;

        /// <summary>Whether the read has ended, with or without an <see cref="Error"/>.</summary>
        public bool IsRead { get; set; }

        /// <summary>Whether the current attempt of the operation has used the range.</summary>
        public bool IsUsed { get; set; }

        /// <summary>
        /// Whether this reads exactly one block of several pages, directly, so that there is nothing left to try.
        /// </summary>
        public bool IsLastAttempt { get; set; }

        /// <summary>
        /// Why the read failed. That is harmless if a merge has deleted the table, which is then no longer used.
        /// </summary>
        public Exception? Error { get; private set; }

        /// <summary>
        /// Whether this is a direct read of nothing but the block at this page, so that another read would not help.
        /// </summary>
        public bool IsLastAttemptFor(int blockPage) => isDirect && page == blockPage && (pages == 1 || IsLastAttempt);

        /// <summary>Returns the bytes from a page of the table to the end of the range.</summary>
        public Span<byte> GetBytesFrom(int tablePage) => Bytes[((tablePage - page) * BlockFrame.PageBytes)..];

        /// <summary>
        /// Reads the pages on the calling thread, unless they have been read. A failure is not thrown, but kept in
        /// <see cref="Error"/>.
        /// </summary>
        public void Read()
        {
            if (IsRead)
            {
                return;
            }

            try
            {
                if (isDirect)
                {
                    file.Read(Request.Offset, Bytes);
                }
                else
                {
                    file.ReadBuffered(Request.Offset, Bytes);
                }
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException)
            {
                Error = e;
            }

            IsRead = true;
        }

        public void Read(DiskRing ring, Action onRead)
        {
            _onRead = onRead;
            try
            {
                ring.Read(Request.Locate()!.Value, Request.Buffer, this);
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException)
            {
                OnCompleted(result: 0);
            }
        }

        public void OnCompleted(int result)
        {
            IsRead = true;
            Error = result == Bytes.Length ? null : new IOException("incomplete read");
            _onRead!();
        }
    }
}
