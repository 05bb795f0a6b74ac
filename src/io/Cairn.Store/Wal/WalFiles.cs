using Cairn.Store.Devices;
using Cairn.Store.Segments;

namespace Cairn.Store.Wal;

/// <summary>
/// The WAL's files: those in use, by rising number, and the next, ready ahead of need. One is a segment where one can be spared: small data
/// then stays where the WAL has it, and when no start needs the file any more it is a segment like any other. Else it is the WAL's own, and
/// kept as a spare. Either was written over once, since appending to fresh space costs the file system's journal at each sync. Thread-safe.
/// </summary>
/// <param name="fileBytes">Of a file of the WAL's own.</param>
/// <param name="filesKept">
/// Files are kept for reuse only while the WAL has no more than this many, in use and spare. A checkpoint frees about as much as is written
/// until the next one, so each deleted file means one more that has to be written twice.
/// </param>
/// <param name="segments">The segments that the WAL may borrow as files; null if it may not.</param>
/// <param name="gate">The store's lock, which guards the segments. Callers must not hold it.</param>
internal sealed class WalFiles(IBlockStorage storage, int fileBytes, int filesKept, SegmentTable? segments, object gate)
{
    private readonly Lock _lock = new();
    private readonly Queue<(WalFile File, ulong FirstSequence)> _inUse = [];
    private readonly Queue<string> _spares = [];
    private readonly Lock _preparing = new();
    private int _nextSpare;
    private WalFile _next = new(0, null);
    private ulong _ready;

    /// <summary>The file being written; number 0 before the first.</summary>
    public WalFile Current { get; private set; } = new(0, null);

    /// <summary>How many segments the WAL always holds: the current file and the next.</summary>
    public int SegmentsHeld => segments is null ? 0 : 2;

    /// <summary>How many bytes a restart would have to read.</summary>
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

    /// <summary>Takes over the files that recovery found.</summary>
    public void Recovered(IReadOnlyList<(WalFile File, ulong FirstSequence)> inUse, ulong lastNumber)
    {
        foreach ((WalFile, ulong) file in inUse)
        {
            _inUse.Enqueue(file);
        }

        Current = new WalFile(lastNumber, null);
        storage.Delete(WalFormat.LastName);
        foreach (string name in storage.List(WalFormat.Folder).Where(n => n.StartsWith(WalFormat.SparePrefix, StringComparison.Ordinal)))
        {
            string full = $"{WalFormat.Folder}/{name}";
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
                _nextSpare, int.Parse(name[WalFormat.SparePrefix.Length..], System.Globalization.CultureInfo.InvariantCulture) + 1);
        }

        foreach (WalFile unused in WalFormat.List(storage).Except(inUse.Select(static f => f.File)))
        {
            GiveBack(unused, checkpoint: 0);
        }
    }

    /// <summary>Whether the file after the current one is there already.</summary>
    public bool NextIsReady => Volatile.Read(ref _ready) == Current.Number + 1;

    /// <summary>Opens the next file, whose first batch will start with this sequence.</summary>
    /// <param name="bytes">The size of that batch. One that is too large for an ordinary file gets a file of its own size.</param>
    public IBlockFile OpenNext(ulong firstSequence, int bytes)
    {
        PrepareNext();
        if (bytes > (_next.Slot is null ? fileBytes : segments!.SegmentBytes))
        {
            PrepareLarge(bytes);
        }

        lock (_lock)
        {
            Current = _next;
            _inUse.Enqueue((Current, firstSequence));
        }

        return storage.Open(Current.Name, create: false);
    }

    /// <summary>
    /// Has the next file ready under its name before the current one is full: naming it waits for the file system's journal.
    /// </summary>
    public void PrepareNext()
    {
        lock (_preparing)
        {
            if (NextIsReady)
            {
                return;
            }

            (int? slot, string name) = TakeFile();
            _next = new WalFile(Current.Number + 1, slot);
            storage.Rename(name, _next.Name);
            storage.SyncDirectory(WalFormat.Folder);
            Volatile.Write(ref _ready, _next.Number);
        }
    }

    private void PrepareLarge(int bytes)
    {
        string large = CreateSpare(bytes);
        lock (_preparing)
        {
            GiveBack(_next, checkpoint: 0);
            _next = new WalFile(_next.Number, null);
            storage.Rename(large, _next.Name);
            storage.SyncDirectory(WalFormat.Folder);
        }
    }

    /// <summary>The newest file from which a replay finds all transactions from <paramref name="sequence"/> on.</summary>
    public (ulong File, ulong FirstSequence) StartFor(ulong sequence)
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

    /// <summary>Recycles all files, including the current one. Nothing may write to the WAL any more.</summary>
    public void RecycleAll(ulong checkpoint)
    {
        Current = new WalFile(Current.Number + 1, null);
        Recycle(Current.Number, checkpoint);
        Volatile.Write(ref _ready, 0);
    }

    /// <summary>Files before this one are no longer needed: the checkpoint that says so is durable.</summary>
    public void Recycle(ulong before, ulong checkpoint)
    {
        while (true)
        {
            WalFile file;
            lock (_lock)
            {
                if (!_inUse.TryPeek(out (WalFile File, ulong FirstSequence) oldest)
                    || oldest.File.Number >= before || oldest.File == Current)
                {
                    return;
                }

                file = _inUse.Dequeue().File;
            }

            GiveBack(file, checkpoint);
        }
    }

    private void GiveBack(WalFile file, ulong checkpoint)
    {
        if (file.Slot is { } slot)
        {
            storage.Rename(file.Name, SegmentTable.NameOf(slot));
            lock (gate)
            {
                segments!.EndWal(slot, checkpoint);
            }

            return;
        }

        bool isOrdinary;
        using (IBlockFile written = storage.Open(file.Name, create: false))
        {
            isOrdinary = written.Length == fileBytes;
        }

        string spare;
        lock (_lock)
        {
            if (!isOrdinary || segments?.LacksSpace == true || _spares.Count + _inUse.Count(static f => f.File.Slot is null) >= filesKept)
            {
                storage.Delete(file.Name);
                return;
            }

            spare = WalFormat.SpareName(_nextSpare++);
        }

        storage.Rename(file.Name, spare);
        lock (_lock)
        {
            _spares.Enqueue(spare);
        }
    }

    private (int? Slot, string Name) TakeFile()
    {
        if (TakeSegment(isLast: false) is { } slot)
        {
            return (slot, SegmentTable.NameOf(slot));
        }

        try
        {
            return (null, TakeSpare() ?? CreateSpare(fileBytes));
        }
        catch (DiskFullException)
        {
            // Other programs have filled the file system. Without a WAL, objects could not even be removed.
            return TakeSegment(isLast: true) is { } last ? (last, SegmentTable.NameOf(last))
                : (null, Create(WalFormat.LastName, fileBytes));
        }
    }

    /// <param name="isLast">Whether a segment that is reserved for cleaning may be taken.</param>
    private int? TakeSegment(bool isLast)
    {
        Segment? segment;
        lock (gate)
        {
            segment = segments?.TryTakeForWal(isLast);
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
            lock (gate)
            {
                segments!.GiveBack(segment, null);
            }

            return null;
        }
    }

    private string? TakeSpare()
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
            name = WalFormat.SpareName(_nextSpare++);
        }

        return Create(name, bytes);
    }

    private string Create(string name, int bytes)
    {
        try
        {
            using IBlockFile file = storage.Open(name, create: true);
            if (name != WalFormat.LastName)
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

        storage.SyncDirectory(WalFormat.Folder);
        return name;
    }
}
