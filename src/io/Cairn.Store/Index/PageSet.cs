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

    /// <summary>Whether missing pages are read immediately instead.</summary>
    public bool IsBlocking { get; set; }

    /// <summary>
    /// Whether to bypass the kernel's page cache, which otherwise is the second level of the index's cache.
    /// </summary>
    public bool IsDirect { get; init; }

    public bool HasMissing { get; private set; }

    public bool IsEmpty => _ranges.Count == 0;

    /// <summary>The number of reads that have been started.</summary>
    public long Reads { get; private set; }

    /// <summary>Gets the verified payload of a block, which is valid until the next call.</summary>
    /// <param name="readPages">The number of pages to read if the block is missing.</param>
    /// <returns>False if the block is missing.</returns>
    /// <exception cref="StoreFailedException">The block is corrupt or unreadable.</exception>
    public bool TryGet(IndexTable table, int page, int readPages, out ReadOnlySpan<byte> payload)
    {
        payload = default;
        for (PageRange range = Find(table.Id, page) ?? Add(table, page, readPages, IsDirect); range.IsRead; )
        {
            range.IsUsed = true;
            ReadOnlySpan<byte> bytes = range.Bytes[((page - range.Page) * BlockFrame.PageBytes)..];
            int pages = range.Error is null ? BlockFrame.ReadPageCount(bytes, table, page) : 0;
            bool isLastAttempt = range.IsDirect && range.Page == page && (range.Pages == 1 || range.IsLastAttempt);
            if (pages * BlockFrame.PageBytes > bytes.Length)
            {
                range = Add(table, page, isLastAttempt ? pages : Math.Max(pages, readPages), range.IsDirect);
                range.IsLastAttempt = isLastAttempt;
            }
            else if (pages > 0 && !(payload = BlockFrame.Open(bytes[..(pages * BlockFrame.PageBytes)])).IsEmpty)
            {
                return true;
            }
            else if (isLastAttempt)
            {
                throw new StoreFailedException(
                    $"the index is corrupt: {range.Error?.Message ?? "checksum mismatch"} in {IndexTable.GetFileName(table.Id)} "
                        + $"at offset {(long)page * BlockFrame.PageBytes}; rebuild this OSD from its peers",
                    range.Error
                );
            }
            else
            {
                // The cached page may be bad while the disk is intact, and a read error may be that of a neighboring
                // block.
                range.File.InvalidateCache((long)page * BlockFrame.PageBytes, BlockFrame.PageBytes);
                range = Add(table, page, 1, isDirect: true);
            }
        }

        return false;
    }

    /// <summary>Reads the missing pages together.</summary>
    public void ReadMissing()
    {
        PageRange[] missing = TakeMissing();
        if (missing.Length > 1 && !IsDirect)
        {
            PageRange[] buffered = Array.FindAll(missing, static r => !r.IsDirect);
            bool[] isRead = BatchReader.TryRead([.. buffered.Select(static r => r.Request)], usesPageCache: true);
            for (int i = 0; i < buffered.Length; i++)
            {
                buffered[i].IsRead = isRead[i];
            }
        }

        Array.ForEach(missing, static r => r.Read());
    }

    /// <summary>Reads the missing pages through the calling thread's ring, or else on the thread pool.</summary>
    public void ReadMissing(Action onRead)
    {
        PageRange[] missing = [.. _ranges.Where(static r => !r.IsRead)];
        if (
            DiskRing.Current is not { } ring
            || ring.FreeReadSlots < missing.Length
            || Array.Exists(missing, static r => r.IsDirect || r.Request.Locate() is null)
        )
        {
            ThreadPool.UnsafeQueueUserWorkItem(
                _ =>
                {
                    ReadMissing();
                    onRead();
                },
                null
            );
            return;
        }

        // While the ring's own thread is busy, the commit thread polls it too, so the reads can complete concurrently.
        int remaining = TakeMissing().Length;
        foreach (PageRange range in missing)
        {
            range.Read(ring, () =>
            {
                if (Interlocked.Decrement(ref remaining) == 0)
                {
                    onRead();
                }
            });
        }
    }

    public void Dispose() => Release(static _ => true);

    /// <summary>Also drops the pages that the last attempt did not use, so that a long scan holds only a few.</summary>
    private PageRange[] TakeMissing()
    {
        Release(static r => r.IsRead && !r.IsUsed);
        _ranges.ForEach(static r => r.IsUsed = false);
        HasMissing = false;
        return [.. _ranges.Where(static r => !r.IsRead)];
    }

    private PageRange? Find(ulong table, int page)
    {
        for (int i = _ranges.Count - 1; i >= 0; i--)
        {
            if (_ranges[i].Table == table && (uint)(page - _ranges[i].Page) < _ranges[i].Pages)
            {
                return _ranges[i];
            }
        }

        return null;
    }

    private PageRange Add(IndexTable table, int page, int pages, bool isDirect)
    {
        pages = Math.Min(pages, table.Pages - page);
        PageRange range = new(
            files.Get(table.Id),
            table.Id,
            page,
            pages,
            buffers.Rent(pages * BlockFrame.PageBytes),
            isDirect
        );
        Reads++;
        if (IsBlocking)
        {
            bool isFull = _ranges.Count >= MaxBlockingRanges;
            Release(r => isFull || r.Table == table.Id);
            range.Read();
        }

        HasMissing |= !IsBlocking;
        _ranges.Add(range);
        return range;
    }

    private void Release(Predicate<PageRange> predicate)
    {
        _ranges.FindAll(predicate).ForEach(r => buffers.Return(r.Buffer));
        _ranges.RemoveAll(predicate);
    }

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

        public bool IsRead { get; set; }

        public bool IsUsed { get; set; }

        /// <summary>
        /// Whether this reads exactly one block of several pages, directly, so that there is nothing left to try.
        /// </summary>
        public bool IsLastAttempt { get; set; }

        /// <summary>
        /// Why the read failed. That is harmless if a merge has deleted the table, which is then no longer used.
        /// </summary>
        public Exception? Error { get; private set; }

        public void Read()
        {
            try
            {
                if (!IsRead && isDirect)
                {
                    file.Read(Request.Offset, Bytes);
                }
                else if (!IsRead)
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
            (IsRead, Error) = (true, result == Bytes.Length ? null : new IOException("incomplete read"));
            _onRead!();
        }
    }
}
