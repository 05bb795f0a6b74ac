using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using static Cairn.Simulation.Workloads.CloneModel;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// One process with one volume, which may be a clone. It sends the same steps as <c>CloneLayer</c> in the library. That code runs on tasks
/// and cannot be simulated directly, so any change there must be mirrored here.
/// </summary>
internal sealed class CloneHost(
    SimCluster simCluster, SeededRandom random, CloneWorkload workload, CloneModel volume, SimClient client, long untilUs)
{
    private const int Outstanding = 2;
    private const long ThinkMaxUs = 900_000;
    private const long PauseMaxUs = 800_000;
    private const long RetryUs = 500_000;

    /// <summary>The parent at the time the volume was opened. The process keeps using it after a flatten.</summary>
    private readonly Origin? _parent = volume.Parent;

    private readonly HashSet<int> _mayExist = [];
    private readonly HashSet<int> _own = [];
    private readonly HashSet<int> _parentHas = [];
    private readonly HashSet<int> _changingBlocks = [];

    /// <summary>The objects that are being copied up, each with its waiters.</summary>
    private readonly Dictionary<int, List<Action>> _pendingCopyUps = [];

    private bool _isOpen;

    public SimClient Client => client;

    public CloneModel Volume => volume;

    /// <summary>Whether no write from this process or an earlier one can still change the volume's contents.</summary>
    public bool IsIdle => _isOpen && _changingBlocks.Count == 0;

    /// <summary>Takes over the volume and uses it until the process is killed.</summary>
    public void Open()
    {
        if (!client.IsRunning || simCluster.Events.NowUs >= untilUs)
        {
            return;
        }

        client.Command(
            TakeoverProtocol.CreateAcquireCommand(volume.Id, client.Map.Epoch, client.Entity, client.Identity, "", join: false), result =>
        {
            if (result.Status != CommandStatus.Ok)
            {
                Schedule(RetryUs, Open);
                return;
            }

            var epoch = new Epoch(result.Epoch);
            FindObjects(epoch, volume, ObjectId.Head, _mayExist, _parent is null
                ? StartWorkload
                : () => FindObjects(epoch, _parent.Volume, _parent.Snapshot, _parentHas, StartWorkload));
        });
    }

    /// <summary>Reads everything as a client that does not own the lock and therefore does not know which objects exist.</summary>
    public void ReadAll()
    {
        for (int index = 0; index < volume.Names.Count; index++)
        {
            _mayExist.Add(index);
            _parentHas.UnionWith(_parent is null ? [] : [index]);
            Read(index, static () => { });
        }
    }

    /// <summary>Queries every PG for its objects. For the volume's own objects, this is also the takeover barrier.</summary>
    private void FindObjects(Epoch epoch, CloneModel target, ulong snapshot, HashSet<int> found, Action onDone)
    {
        void Retry() => FindObjects(epoch, target, snapshot, found, onDone);
        PgId[] pgs = [.. TakeoverProtocol.GetBarrierPgs(client.Map, target.Id.Pool)];
        if (client.Map.Epoch < epoch || pgs.Length == 0)
        {
            Schedule(50_000, Retry);
            return;
        }

        int left = pgs.Length;
        foreach (PgId pg in pgs)
        {
            client.SendUnchecked(pg, new FindObjectsOp(target.Id.Name, target.Names) { Snapshot = snapshot }, reply =>
            {
                if (reply.Status != OpStatus.Ok)
                {
                    workload.ReportFailure($"the search in pg {pg} for objects of {target.Id}", reply);
                    return;
                }

                byte[] bits = reply.Results[0].Data.ToArray();
                found.UnionWith(Enumerable.Range(0, target.Names.Count).Where(i => (bits[i / 8] & (1 << (i % 8))) != 0));
                if (--left == 0)
                {
                    // If PGs split in the meantime, some objects may not have been reported by any PG.
                    (TakeoverProtocol.GetBarrierPgs(client.Map, target.Id.Pool).Count() == pgs.Length ? onDone : Retry)();
                }
            });
        }
    }

    private void StartWorkload()
    {
        _isOpen = true;
        for (int i = 0; i < Outstanding; i++)
        {
            IssueNext();
        }

        if (_parent is not null)
        {
            Flatten(0);
        }
    }

    private void IssueNext()
    {
        if (simCluster.Events.NowUs < untilUs)
        {
            AccessObject(random.NextBelow(volume.Names.Count), () => Schedule(random.NextInRange(0, ThinkMaxUs), IssueNext));
        }
    }

    /// <summary>Copies up one object at a time, and then detaches the parent.</summary>
    private void Flatten(int index)
    {
        if (index == volume.Names.Count)
        {
            volume.Parent = null;
        }
        else if (!NeedsCopyUp(index))
        {
            Flatten(index + 1);
        }
        else if (simCluster.Events.NowUs < untilUs)
        {
            CopyUp(index, () => Schedule(random.NextInRange(10_000, PauseMaxUs), () => Flatten(index + 1)));
            if (random.NextBool(0.6))
            {
                AccessObject(index, static () => { }); // By chance alone, a copy-up and client I/O would rarely hit the same object.
            }
        }
    }

    /// <summary>Reads the object, or writes or discards one or all of its blocks.</summary>
    private void AccessObject(int index, Action onDone)
    {
        bool isFullObject = random.NextBool(0.4), isDiscard = random.NextBool(0.4);
        int within = isFullObject ? 0 : random.NextBelow(BlocksInObject), count = isFullObject ? BlocksInObject : 1;
        int first = (index * BlocksInObject) + within;
        IEnumerable<int> blocks = Enumerable.Range(first, count);
        if (random.NextBool(0.35) || volume.IsFrozen || client.Map.Epoch < volume.ThawEpoch || _changingBlocks.Overlaps(blocks))
        {
            Read(index, onDone);
            return;
        }

        _changingBlocks.UnionWith(blocks);
        byte[] data = volume.BeginChange(first, count, isDiscard);
        ulong offset = (ulong)(within * BlockBytes);
        ObjectOp step = !isDiscard ? new WriteOp(offset, data)
            : !isFullObject ? new ZeroOp(offset, BlockBytes)
            : _parentHas.Contains(index) ? new WriteFullOp(default) // An empty object masks the parent's.
            : new RemoveOp();
        void ApplyChange() => SendWithRetry(volume.GetObjectId(index), [step], _ =>
        {
            if (step is WriteOp or WriteFullOp)
            {
                MarkOwned(index);
            }

            if (step is WriteFullOp)
            {
                simCluster.Coverage.Count("path", "clone masks an object of its parent");
            }

            volume.EndChange(first, count);
            _changingBlocks.ExceptWith(blocks);
            onDone();
        });

        if (isFullObject)
        {
            ApplyChange();
        }
        else
        {
            CopyUp(index, ApplyChange);
        }
    }

    private void Read(int index, Action onDone)
    {
        int[] begun = volume.BeginRead(index);
        void Verify(byte[] data)
        {
            if (volume.EndRead(index, begun, data) is { } problem)
            {
                workload.ReportViolation("a clone returns its own writes, and otherwise its parent snapshot", problem);
            }

            onDone();
        }

        void ReadFromParent() => ReadParent(index, Verify, onSnapshotRemoved: () => Read(index, onDone));
        if (!_mayExist.Contains(index))
        {
            ReadFromParent();
            return;
        }

        SendWithRetry(volume.GetObjectId(index), [new ReadOp(0, ObjectBytes)], reply =>
        {
            if (reply.Status == OpStatus.Ok)
            {
                Verify(GetData(reply));
            }
            else
            {
                ReadFromParent();
            }
        });
    }

    /// <param name="onSnapshotRemoved">Called instead if the clone has been flattened in the meantime and the snapshot was removed.</param>
    private void ReadParent(int index, Action<byte[]> onDone, Action onSnapshotRemoved)
    {
        if (!_parentHas.Contains(index))
        {
            onDone(new byte[ObjectBytes]);
            return;
        }

        SendWithRetry(_parent!.GetObjectId(index), [new ReadOp(0, ObjectBytes)], reply =>
        {
            if (reply.Status != OpStatus.NoSuchSnapshot)
            {
                simCluster.Coverage.Count("path", "clone reads its parent");
                onDone(GetData(reply));
            }
            else if (volume.Parent is null)
            {
                Schedule(RetryUs, onSnapshotRemoved);
            }
            else
            {
                workload.ReportFailure($"the read of {_parent.GetObjectId(index)}", reply);
            }
        });
    }

    private bool NeedsCopyUp(int index) => _parentHas.Contains(index) && !_own.Contains(index);

    /// <summary>Copies up the parent's data for an object, unless the clone already has the object.</summary>
    private void CopyUp(int index, Action onDone)
    {
        if (!NeedsCopyUp(index))
        {
            onDone();
            return;
        }

        if (!_pendingCopyUps.TryAdd(index, [onDone]))
        {
            _pendingCopyUps[index].Add(onDone);
            return;
        }

        void End()
        {
            MarkOwned(index);
            _pendingCopyUps.Remove(index, out List<Action>? waiting);
            waiting!.ForEach(static resume => resume());
        }

        void Write(byte[] data) =>
            SendWithRetry(volume.GetObjectId(index), [new CreateOp(Exclusive: true), .. BuildSparseWrites(data)], reply =>
        {
            simCluster.Coverage.Count("path", reply.Status == OpStatus.Ok ? "clone copies up an object" : "copy-up loses a race");
            End();
        });

        void Copy() => ReadParent(index, Write, onSnapshotRemoved: End);
        if (_mayExist.Contains(index))
        {
            // An object that a PG reported may have been removed if it was missing on the primary, so stat the object itself.
            SendWithRetry(volume.GetObjectId(index), [new StatOp()], reply => (reply.Status == OpStatus.Ok ? End : (Action)Copy)());
        }
        else
        {
            Copy();
        }
    }

    private void MarkOwned(int index)
    {
        _mayExist.Add(index);
        _own.Add(index);
    }

    /// <summary>Sends an operation, retrying until the reply is definitive.</summary>
    private void SendWithRetry(ObjectId target, IReadOnlyList<ObjectOp> steps, Action<OsdOpReply> onDone) =>
        client.SendUnchecked(target, steps, reply =>
    {
        switch (reply.Status)
        {
            case OpStatus.Ok:
            case OpStatus.NotFound when steps[0] is ReadOp or StatOp or RemoveOp:
            case OpStatus.Exists when steps[0] is CreateOp:
            case OpStatus.NoSuchSnapshot when target.Snapshot != ObjectId.Head:
                onDone(reply);
                break;
            case OpStatus.NoSpace or OpStatus.OutcomeUnknown or OpStatus.IoError:
                Schedule(RetryUs, () => SendWithRetry(target, steps, onDone));
                break;
            default:
                workload.ReportFailure($"{steps[0].Kind} of {target}", reply);
                break;
        }
    });

    private void Schedule(long delayUs, Action action) => simCluster.Events.Schedule(delayUs, () =>
    {
        if (client.IsRunning)
        {
            action();
        }
    });

    /// <summary>Builds the writes for the data, skipping blocks of zeros.</summary>
    private static IEnumerable<ObjectOp> BuildSparseWrites(byte[] data) =>
        from block in Enumerable.Range(0, BlocksInObject)
        let at = block * BlockBytes
        where data.AsSpan(at, BlockBytes).ContainsAnyExcept((byte)0)
        select new WriteOp((ulong)at, data.AsMemory(at, BlockBytes));

    /// <summary>Returns the data that was read, with zeros beyond the object's end or if it does not exist.</summary>
    private static byte[] GetData(OsdOpReply reply)
    {
        byte[] data = new byte[ObjectBytes];
        if (reply.Status == OpStatus.Ok)
        {
            reply.Results[0].Data.CopyTo(data);
        }

        return data;
    }
}
