using Cairn.Store.Devices;
using Cairn.Store.Segments;

namespace Cairn.Store.Wal;

/// <summary>
/// Manages the WAL files: those in use, in ascending order, and the next one, which is prepared in advance. A file is a
/// segment if one can be spared; small writes then stay in place, and the file becomes an ordinary segment once replay
/// no longer needs it. Otherwise it is a dedicated file that is recycled as a spare. Both kinds are prewritten, since
/// appending to fresh space costs a file system journal commit on every sync. Thread-safe.
/// </summary>
/// <param name="fileBytes">The size of a dedicated WAL file.</param>
/// <param name="maxRetainedFiles">
/// The maximum number of files, in use and spare, up to which files are recycled. A checkpoint frees about as much as
/// is written before the next one, so each deleted file means another one that must be written twice.
/// </param>
/// <param name="segments">The segments that the WAL may use as files, or null if it may not use any.</param>
/// <param name="storeLock">The store's lock, which guards the segments. Callers must not hold it.</param>
internal sealed class WalFileManager(
    IBlockStorage storage,
    int fileBytes,
    int maxRetainedFiles,
    SegmentTable? segments,
    object storeLock
)
{
    private readonly Lock _lock = new();
    private readonly Queue<(WalFile File, ulong FirstSequence)> _inUse = [];
    private readonly Queue<string> _spares = [];
    private readonly Lock _prepareLock = new();
    private int _nextSpare;
    private WalFile _next = new(0, null);
    private ulong _ready;

    /// <summary>The file being written. Its number is 0 before the first file is opened.</summary>
    public WalFile Current { get; private set; } = new(0, null);

    /// <summary>The number of segments that the WAL always holds: the current file and the next.</summary>
    public int SegmentsHeld => segments is null ? 0 : 2;

    /// <summary>The number of bytes that a restart would have to replay.</summary>
    public long InUseBytes
    {
        get
        {
            lock (_lock)
            {
                return _inUse.Sum(f => f.File.Slot is null ? fileBytes : (long)segments!.SegmentBytes);
            }
        }
    }

    /// <summary>Initializes the manager with the files found during recovery.</summary>
    public void Initialize(IReadOnlyList<(WalFile File, ulong FirstSequence)> inUse, ulong lastNumber)
    {
        foreach ((WalFile, ulong) file in inUse)
        {
            _inUse.Enqueue(file);
        }

        Current = new WalFile(lastNumber, null);
        storage.Delete(WalFormat.LastResortName);
        foreach (
            string name in storage
                .List(WalFormat.DirectoryName)
                .Where(n => n.StartsWith(WalFormat.SparePrefix, StringComparison.Ordinal))
        )
        {
            string full = $"{WalFormat.DirectoryName}/{name}";
            using IBlockFile file = storage.Open(full, create: false);
            if (file.Length == fileBytes)
            {
                _spares.Enqueue(full);
            }
            else
            {
                storage.Delete(full);
            }

            _nextSpare = Math.Max(
                _nextSpare,
                int.Parse(name[WalFormat.SparePrefix.Length..], System.Globalization.CultureInfo.InvariantCulture) + 1
            );
        }

        foreach (WalFile unused in WalFormat.List(storage).Except(inUse.Select(static f => f.File)))
        {
            ReleaseFile(unused, checkpoint: 0);
        }
    }

    /// <summary>Whether the next file has been prepared.</summary>
    public bool IsNextReady => Volatile.Read(ref _ready) == Current.Number + 1;

    /// <summary>Opens the next file, whose first batch will start with the given sequence number.</summary>
    /// <param name="bytes">
    /// The size of that batch. A batch that is too large for a standard file gets a file of its own size.
    /// </param>
    public IBlockFile OpenNext(ulong firstSequence, int bytes)
    {
        PrepareNextFile();
        if (bytes > (_next.Slot is null ? fileBytes : segments!.SegmentBytes))
        {
            PrepareOversizedFile(bytes);
        }

        lock (_lock)
        {
            Current = _next;
            _inUse.Enqueue((Current, firstSequence));
        }

        return storage.Open(Current.Name, create: false);
    }

    /// <summary>
    /// Prepares and names the next file before the current one is full, because the rename blocks on the file system's
    /// journal.
    /// </summary>
    public void PrepareNextFile()
    {
        lock (_prepareLock)
        {
            if (IsNextReady)
            {
                return;
            }

            (int? slot, string name) = AcquireFile();
            _next = new WalFile(Current.Number + 1, slot);
            storage.Rename(name, _next.Name);
            storage.SyncDirectory(WalFormat.DirectoryName);
            Volatile.Write(ref _ready, _next.Number);
        }
    }

    private void PrepareOversizedFile(int bytes)
    {
        string large = CreateSpare(bytes);
        lock (_prepareLock)
        {
            ReleaseFile(_next, checkpoint: 0);
            _next = new WalFile(_next.Number, null);
            storage.Rename(large, _next.Name);
            storage.SyncDirectory(WalFormat.DirectoryName);
        }
    }

    /// <summary>
    /// Returns the newest file from which replay finds all transactions starting at <paramref name="sequence"/>.
    /// </summary>
    public (ulong File, ulong FirstSequence) FindReplayStart(ulong sequence)
    {
        lock (_lock)
        {
            (ulong File, ulong FirstSequence) start = (Current.Number + 1, sequence);
            foreach ((WalFile file, ulong first) in _inUse)
            {
                if (start.File > Current.Number || first <= sequence)
                {
                    start = (file.Number, first);
                }
            }

            return start;
        }
    }

    /// <summary>Recycles all files, including the current one. The WAL must not be written afterwards.</summary>
    public void RecycleAll(ulong checkpoint)
    {
        Current = new WalFile(Current.Number + 1, null);
        Recycle(Current.Number, checkpoint);
        Volatile.Write(ref _ready, 0);
    }

    /// <summary>Recycles the files before the given one, which a durable checkpoint has made obsolete.</summary>
    public void Recycle(ulong before, ulong checkpoint)
    {
        while (true)
        {
            WalFile file;
            lock (_lock)
            {
                if (
                    !_inUse.TryPeek(out (WalFile File, ulong FirstSequence) oldest)
                    || oldest.File.Number >= before
                    || oldest.File == Current
                )
                {
                    return;
                }

                file = _inUse.Dequeue().File;
            }

            ReleaseFile(file, checkpoint);
        }
    }

    private void ReleaseFile(WalFile file, ulong checkpoint)
    {
        if (file.Slot is { } slot)
        {
            storage.Rename(file.Name, SegmentTable.GetFileName(slot));
            lock (storeLock)
            {
                segments!.ReleaseFromWal(slot, checkpoint);
            }

            return;
        }

        bool isStandardSize;
        using (IBlockFile written = storage.Open(file.Name, create: false))
        {
            isStandardSize = written.Length == fileBytes;
        }

        string spare;
        lock (_lock)
        {
            if (
                !isStandardSize
                || segments?.IsLowOnSpace == true
                || _spares.Count + _inUse.Count(static f => f.File.Slot is null) >= maxRetainedFiles
            )
            {
                storage.Delete(file.Name);
                return;
            }

            spare = WalFormat.GetSpareName(_nextSpare++);
        }

        storage.Rename(file.Name, spare);
        lock (_lock)
        {
            _spares.Enqueue(spare);
        }
    }

    private (int? Slot, string Name) AcquireFile()
    {
        if (AcquireSegment(isLastResort: false) is { } slot)
        {
            return (slot, SegmentTable.GetFileName(slot));
        }

        try
        {
            return (null, DequeueSpare() ?? CreateSpare(fileBytes));
        }
        catch (DiskFullException)
        {
            // Other processes have filled the file system. Without a WAL, objects could not even be removed.
            return AcquireSegment(isLastResort: true) is { } last
                ? (last, SegmentTable.GetFileName(last))
                : (null, CreateZeroedFile(WalFormat.LastResortName, fileBytes));
        }
    }

    /// <param name="isLastResort">Whether a segment that is reserved for cleaning may be used.</param>
    private int? AcquireSegment(bool isLastResort)
    {
        Segment? segment;
        lock (storeLock)
        {
            segment = segments?.TryAcquireForWal(isLastResort);
        }

        if (segment is null)
        {
            return null;
        }

        try
        {
            segments!.PrepareForWal(segment);
            return segment.Slot;
        }
        catch (DiskFullException)
        {
            lock (storeLock)
            {
                segments!.ReturnSlot(segment, null);
            }

            return null;
        }
    }

    private string? DequeueSpare()
    {
        lock (_lock)
        {
            return _spares.TryDequeue(out string? spare) ? spare : null;
        }
    }

    private string CreateSpare(int bytes)
    {
        string name;
        lock (_lock)
        {
            name = WalFormat.GetSpareName(_nextSpare++);
        }

        return CreateZeroedFile(name, bytes);
    }

    private string CreateZeroedFile(string name, int bytes)
    {
        try
        {
            using IBlockFile file = storage.Open(name, create: true);
            if (name != WalFormat.LastResortName)
            {
                file.Allocate(0, bytes);
            }

            file.WriteZeroes(bytes);
            file.Sync();
        }
        catch (DiskFullException)
        {
            storage.Delete(name);
            throw;
        }

        storage.SyncDirectory(WalFormat.DirectoryName);
        return name;
    }
}
