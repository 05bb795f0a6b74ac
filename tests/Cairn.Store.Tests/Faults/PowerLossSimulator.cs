namespace Cairn.Store.Tests.Faults;

/// <summary>
/// Produces the disk as it might be found after a power loss at a point in a recorded history. Synced data is present,
/// along with any subset of the unsynced writes, in any order, torn at 512 or 4,096 bytes. Cut points must be
/// ascending.
/// </summary>
internal sealed class PowerLossSimulator(IReadOnlyList<DiskEvent> events)
{
    private readonly Dictionary<FaultInode, FaultInode> _durable = [];
    private readonly Dictionary<FaultInode, List<WriteEvent>> _pending = [];
    private readonly Dictionary<string, FaultInode> _names = [];
    private readonly List<DiskEvent> _pendingNames = [];
    private int _at;

    /// <param name="initial">The durable contents of the disk before the history.</param>
    public PowerLossSimulator(IReadOnlyList<DiskEvent> events, IReadOnlyDictionary<string, FaultInode> initial)
        : this(events)
    {
        foreach ((string name, FaultInode inode) in initial)
        {
            _names.Add(name, inode);
            _durable.Add(inode, inode.Copy());
        }
    }

    /// <summary>The fate of the unsynced writes to one file.</summary>
    private enum WriteOutcome
    {
        Lost,
        Complete,
        TornAtSectors,
        TornAtPages,
    }

    /// <summary>The number of transactions that the store had acknowledged at the latest cut point.</summary>
    public int Acknowledged { get; private set; }

    public FaultStorage CreateImageAt(int cut, int seed)
    {
        for (; _at < cut; _at++)
        {
            Advance(events[_at]);
        }

        var random = new Random(seed);
        var names = new Dictionary<string, FaultInode>(_names);
        // Directory changes go through the file system's journal, so a prefix of them survives.
        foreach (DiskEvent change in _pendingNames.Take(random.Next(_pendingNames.Count + 1)))
        {
            ApplyNameChange(names, change);
        }

        var storage = new FaultStorage();
        var copies = new Dictionary<FaultInode, FaultInode>();
        foreach ((string name, FaultInode inode) in names)
        {
            if (!copies.TryGetValue(inode, out FaultInode? copy))
            {
                copy = _durable.TryGetValue(inode, out FaultInode? durable) ? durable.Copy() : new FaultInode();
                copies[inode] = copy;
                ApplyTornWrites(copy, _pending.GetValueOrDefault(inode, []), random);
            }

            storage.Put(name, copy);
        }

        return storage;
    }

    private static void ApplyTornWrites(FaultInode copy, List<WriteEvent> writes, Random random)
    {
        var outcome = (WriteOutcome)random.Next(4);
        foreach (WriteEvent write in writes)
        {
            if (write.Data.Length == 0)
            {
                copy.Grow(write.Offset); // Allocation is file system metadata, and is kept with the file.
                continue;
            }

            switch (outcome)
            {
                case WriteOutcome.Lost:
                    copy.Grow(write.Offset + write.Data.Length);
                    continue;
                case WriteOutcome.Complete:
                    copy.Write(write.Offset, write.Data);
                    continue;
            }

            int sector = outcome == WriteOutcome.TornAtSectors ? 512 : 4096;
            copy.Grow(write.Offset + write.Data.Length);
            for (int at = 0; at < write.Data.Length; at += sector)
            {
                if (random.Next(2) == 0)
                {
                    copy.Write(write.Offset + at, write.Data.AsSpan(at, Math.Min(sector, write.Data.Length - at)));
                }
            }
        }
    }

    private void Advance(DiskEvent diskEvent)
    {
        switch (diskEvent)
        {
            case WriteEvent write:
                if (!_pending.TryGetValue(write.Inode, out List<WriteEvent>? writes))
                {
                    writes = [];
                    _pending[write.Inode] = writes;
                }

                writes.Add(write);
                break;
            case SyncEvent sync:
                MakeDurable(sync);
                break;
            case DirectorySyncEvent:
                foreach (DiskEvent change in _pendingNames)
                {
                    ApplyNameChange(_names, change);
                }

                _pendingNames.Clear();
                break;
            case AcknowledgedEvent acknowledged:
                Acknowledged = acknowledged.Count;
                break;
            default:
                _pendingNames.Add(diskEvent);
                break;
        }
    }

    private void MakeDurable(SyncEvent sync)
    {
        if (!_pending.TryGetValue(sync.Inode, out List<WriteEvent>? unsynced))
        {
            return;
        }

        if (!_durable.TryGetValue(sync.Inode, out FaultInode? durable))
        {
            durable = new FaultInode();
            _durable[sync.Inode] = durable;
        }

        foreach (WriteEvent write in unsynced.FindAll(sync.Covers))
        {
            durable.Write(write.Offset, write.Data);
        }

        unsynced.RemoveAll(sync.Covers);
    }

    public static void ApplyNameChange(Dictionary<string, FaultInode> names, DiskEvent change)
    {
        switch (change)
        {
            case NameEvent { Inode: null } removed:
                names.Remove(removed.Name);
                break;
            case NameEvent created:
                names[created.Name] = created.Inode!;
                break;
            case RenameEvent renamed:
                names.Remove(renamed.From);
                names[renamed.To] = renamed.Inode;
                break;
        }
    }
}
