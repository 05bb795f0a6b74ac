using System.Globalization;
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
    /// <summary>Stands for the checkpoint when a file is released for another reason than a new checkpoint.</summary>
    private const ulong NoCheckpoint = 0;

    /// <summary>Guards the files in use, the spares, and the numbering of the spares.</summary>
    private readonly Lock _lock = new();
    private readonly Queue<ActiveWalFile> _inUse = [];
    private readonly Queue<string> _spares = [];

    /// <summary>Held while the next file is being prepared.</summary>
    private readonly Lock _prepareLock = new();
    private int _nextSpare;
    private WalFile _next = new(Number: 0, Slot: null);

    /// <summary>The number of the last file that has been prepared, or 0 if there is none.</summary>
    private ulong _preparedNumber;

    /// <summary>The file being written. Its number is 0 before the first file is opened.</summary>
    public WalFile Current { get; private set; } = new(Number: 0, Slot: null);

    /// <summary>The number of segments that the WAL always holds: the current file and the next.</summary>
    public int SegmentsHeld => segments is null ? 0 : 2;

    /// <summary>The number of bytes that a restart would have to replay.</summary>
    public long InUseBytes
    {
        get
        {
            lock (_lock)
            {
                return _inUse.Sum(active => (long)GetStandardBytes(active.File));
            }
        }
    }

    /// <summary>Initializes the manager with the files found during recovery.</summary>
    /// <param name="inUse">The files that recovery has replayed.</param>
    /// <param name="lastNumber">The highest number of an existing WAL file.</param>
    public void Initialize(IReadOnlyList<ActiveWalFile> inUse, ulong lastNumber)
    {
        foreach (ActiveWalFile active in inUse)
        {
            _inUse.Enqueue(active);
        }

        // This placeholder is never written. It only makes the next file get the number lastNumber + 1.
        Current = new WalFile(lastNumber, Slot: null);

        // On a full disk, a WAL file is created under this temporary name. A crash may have left it behind.
        storage.Delete(WalFormat.LastResortName);

        // Spares are old WAL files that are kept for reuse.
        RestoreSpares();
        ReleaseFilesExcept(inUse);
    }

    /// <summary>Releases the WAL files that recovery did not need. They become spares or segments.</summary>
    private void ReleaseFilesExcept(IReadOnlyList<ActiveWalFile> inUse)
    {
        IEnumerable<WalFile> usedFiles = inUse.Select(static active => active.File);
        foreach (WalFile unused in WalFormat.List(storage).Except(usedFiles))
        {
            ReleaseFile(unused, NoCheckpoint);
        }
    }

    /// <summary>
    /// Keeps a spare file that was found at startup if it has the standard size, and otherwise deletes it.
    /// </summary>
    private void RestoreSpare(string name)
    {
        string suffix = name[WalFormat.SparePrefix.Length..];
        if (!int.TryParse(suffix, NumberStyles.None, CultureInfo.InvariantCulture, out int number))
        {
            // The store did not create this file, so it neither uses nor deletes it.
            return;
        }

        string path = $"{WalFormat.DirectoryName}/{name}";
        using IBlockFile file = storage.Open(path, create: false);
        if (file.Length == fileBytes)
        {
            _spares.Enqueue(path);
        }
        else
        {
            storage.Delete(path);
        }

        _nextSpare = Math.Max(_nextSpare, number + 1);
    }

    /// <summary>Restores the spare files, which were kept for reuse before the store was last closed.</summary>
    private void RestoreSpares()
    {
        foreach (string name in storage.List(WalFormat.DirectoryName))
        {
            if (name.StartsWith(WalFormat.SparePrefix, StringComparison.Ordinal))
            {
                RestoreSpare(name);
            }
        }
    }

    /// <summary>Whether the next file has been prepared.</summary>
    public bool IsNextReady => Volatile.Read(ref _preparedNumber) == Current.Number + 1;

    /// <summary>Opens the next file, whose first batch will start with the given sequence number.</summary>
    /// <param name="bytes">
    /// The size of that batch. A batch that is too large for a standard file gets a file of its own size.
    /// </param>
    public IBlockFile OpenNext(ulong firstSequence, int bytes)
    {
        PrepareNextFile();
        if (bytes > GetStandardBytes(_next))
        {
            PrepareOversizedFile(bytes);
        }

        lock (_lock)
        {
            Current = _next;
            _inUse.Enqueue(new ActiveWalFile(Current, firstSequence));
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
            Volatile.Write(ref _preparedNumber, _next.Number);
        }
    }

    /// <summary>Replaces the prepared file with a dedicated file of the given size.</summary>
    private void PrepareOversizedFile(int bytes)
    {
        string large = CreateSpare(bytes);
        lock (_prepareLock)
        {
            ReleaseFile(_next, NoCheckpoint);
            _next = new WalFile(_next.Number, Slot: null);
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
            // If no file is in use, replay starts with the file that will be opened next.
            (ulong File, ulong FirstSequence) start = (Current.Number + 1, sequence);
            foreach (ActiveWalFile active in _inUse)
            {
                bool isFirstCandidate = start.File > Current.Number;
                if (isFirstCandidate || active.FirstSequence <= sequence)
                {
                    start = (active.File.Number, active.FirstSequence);
                }
            }

            return start;
        }
    }

    /// <summary>Recycles all files, including the current one. The WAL must not be written afterwards.</summary>
    public void RecycleAll(ulong checkpoint)
    {
        Current = new WalFile(Current.Number + 1, Slot: null);
        Recycle(Current.Number, checkpoint);
        Volatile.Write(ref _preparedNumber, 0);
    }

    /// <summary>Recycles the files before the given one, which a durable checkpoint has made obsolete.</summary>
    public void Recycle(ulong before, ulong checkpoint)
    {
        while (TryDequeueObsoleteFile(before, out ActiveWalFile obsolete))
        {
            ReleaseFile(obsolete.File, checkpoint);
        }
    }

    /// <summary>
    /// Removes the oldest file from those in use, if it precedes the given number and is not being written.
    /// </summary>
    private bool TryDequeueObsoleteFile(ulong before, out ActiveWalFile oldest)
    {
        lock (_lock)
        {
            if (!_inUse.TryPeek(out oldest))
            {
                return false;
            }

            if (oldest.File.Number >= before || oldest.File == Current)
            {
                return false;
            }

            _inUse.Dequeue();
            return true;
        }
    }

    /// <summary>Returns the size that a file of this kind has unless it is oversized.</summary>
    private int GetStandardBytes(WalFile file) => file.Slot is null ? fileBytes : segments!.SegmentBytes;

    /// <summary>Takes a file out of the WAL. It becomes an ordinary segment if it has a slot.</summary>
    private void ReleaseFile(WalFile file, ulong checkpoint)
    {
        if (file.Slot is not int slot)
        {
            ReleaseDedicatedFile(file);
            return;
        }

        storage.Rename(file.Name, SegmentTable.GetFileName(slot));
        lock (storeLock)
        {
            segments!.ReleaseFromWal(slot, checkpoint);
        }
    }

    /// <summary>
    /// Releases a dedicated WAL file, which is one that does not also serve as a data file (a segment). It is kept as a
    /// spare for reuse, or deleted if it has a nonstandard size or there is no room for another spare.
    /// </summary>
    private void ReleaseDedicatedFile(WalFile file)
    {
        bool isStandardSize;
        using (IBlockFile written = storage.Open(file.Name, create: false))
        {
            isStandardSize = written.Length == fileBytes;
        }

        string spareName;
        lock (_lock)
        {
            if (!isStandardSize || !HasRoomForSpare())
            {
                storage.Delete(file.Name);
                return;
            }

            spareName = ReserveSpareName();
        }

        // The rename may block, so it runs outside the lock. The spare is offered for reuse only afterwards.
        storage.Rename(file.Name, spareName);
        lock (_lock)
        {
            _spares.Enqueue(spareName);
        }
    }

    /// <summary>Whether another spare file may be retained. The caller holds <see cref="_lock"/>.</summary>
    private bool HasRoomForSpare()
    {
        if (segments is not null && segments.IsLowOnSpace)
        {
            return false;
        }

        int dedicatedFilesInUse = _inUse.Count(static active => active.File.Slot is null);
        return _spares.Count + dedicatedFilesInUse < maxRetainedFiles;
    }

    /// <summary>Returns an unused name for a spare file. The caller holds <see cref="_lock"/>.</summary>
    private string ReserveSpareName()
    {
        string name = WalFormat.GetSpareName(_nextSpare);
        _nextSpare++;
        return name;
    }

    /// <summary>
    /// Obtains a prewritten file for the WAL: a segment if one can be spared, or else a dedicated file.
    /// </summary>
    /// <returns>The file's slot if it is a segment, and its present name.</returns>
    private (int? Slot, string Name) AcquireFile()
    {
        int? slot = AcquireSegment(isLastResort: false);
        if (slot is not null)
        {
            return (slot, SegmentTable.GetFileName(slot.Value));
        }

        try
        {
            string spare = DequeueSpare() ?? CreateSpare(fileBytes);
            return (null, spare);
        }
        catch (DiskFullException)
        {
            // Other processes have filled the file system. Without a WAL, objects could not even be removed.
            return AcquireLastResortFile();
        }
    }

    private (int? Slot, string Name) AcquireLastResortFile()
    {
        int? slot = AcquireSegment(isLastResort: true);
        if (slot is not null)
        {
            return (slot, SegmentTable.GetFileName(slot.Value));
        }

        CreateZeroedFile(WalFormat.LastResortName, fileBytes);
        return (null, WalFormat.LastResortName);
    }

    /// <summary>
    /// Takes a free data file (segment) for use as the next WAL file, and prepares it outside the store's lock.
    /// </summary>
    /// <param name="isLastResort">Whether a segment that is reserved for cleaning may be used.</param>
    /// <returns>The slot of the prepared segment, or null if none is available.</returns>
    private int? AcquireSegment(bool isLastResort)
    {
        // There is no segment table if the WAL may not use segments.
        if (segments is null)
        {
            return null;
        }

        Segment? segment;
        lock (storeLock)
        {
            segment = segments.TryAcquireForWal(isLastResort);
        }

        if (segment is null)
        {
            return null;
        }

        try
        {
            segments.PrepareForWal(segment);
            return segment.Slot;
        }
        catch (DiskFullException)
        {
            // Returning the slot without a file records that the file system has no space for it.
            lock (storeLock)
            {
                segments.ReturnSlot(segment, file: null);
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
            name = ReserveSpareName();
        }

        CreateZeroedFile(name, bytes);
        return name;
    }

    /// <summary>
    /// Durably creates a file that is filled with zeroes. If the disk is full, the file is deleted again.
    /// </summary>
    private void CreateZeroedFile(string name, int bytes)
    {
        try
        {
            using IBlockFile file = storage.Open(name, create: true);

            // Allocate refuses to take the last free space of the disk, which the file of last resort must use.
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
    }
}
