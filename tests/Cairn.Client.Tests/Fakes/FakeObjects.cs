using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Fakes;

/// <summary>
/// The objects of an entire cluster, as if replication were instantaneous: all fake OSDs share one instance. Each request is applied only
/// once.
/// </summary>
internal sealed partial class FakeObjects
{
    private readonly Lock _lock = new();
    private readonly Dictionary<ObjectId, (byte[] Data, SortedDictionary<string, byte[]> Xattrs)> _objects = [];
    private readonly Dictionary<ObjectId, SortedDictionary<string, byte[]>> _omaps = [];
    private readonly Dictionary<RequestId, OsdOpReply> _applied = [];
    private readonly Dictionary<ObjectId, ulong> _versions = [];
    private ulong _version;

    /// <summary>Requests in the order in which they were applied.</summary>
    public List<RequestId> History { get; } = [];

    /// <summary>The number of pauses that will expire before their client resumes them.</summary>
    public int PausesToLose { get; set; }

    public int Count
    {
        get
        {
            lock (_lock)
            {
                return _objects.Count;
            }
        }
    }

    public byte[] GetData(ObjectId id)
    {
        lock (_lock)
        {
            return _objects[id].Data;
        }
    }

    public OsdOpReply Apply(OsdOp op, OsdMap map)
    {
        lock (_lock)
        {
            if (_applied.TryGetValue(op.Id, out OsdOpReply? earlier))
            {
                return earlier;
            }

            History.Add(op.Id);
            OsdOpReply reply = Run(op, map);
            if (op.IsWrite)
            {
                _applied.Add(op.Id, reply);
            }

            return reply;
        }
    }

    private OsdOpReply Run(OsdOp op, OsdMap map)
    {
        if (op.Object is { Snapshot: not ObjectId.Head } then && !map.GetSnapshots(then.Pool, then.Namespace).Contains(then.Snapshot))
        {
            return new OsdOpReply(op.Id, OpStatus.NoSuchSnapshot, default, []);
        }

        State? found = op.Object is null ? null : GetStateAt(op.Object, op.Object.Snapshot);
        bool exists = found is not null;
        byte[] data = found?.Data ?? [];
        SortedDictionary<string, byte[]> xattrs = new(found?.Xattrs ?? [], StringComparer.Ordinal);
        SortedDictionary<string, byte[]> omap = new(found?.Omap ?? [], StringComparer.Ordinal);

        List<StepResult> results = [];
        foreach (ObjectOp step in op.Steps)
        {
            StepResult result = StepResult.Done;
            switch (step)
            {
                case WriteFullOp s:
                    (data, exists) = (s.Data.ToArray(), true);
                    break;
                case WriteOp s:
                    (data, exists) = ([.. data, .. new byte[Math.Max(0, (int)s.Offset + s.Data.Length - data.Length)]], true);
                    s.Data.CopyTo(data.AsMemory((int)s.Offset));
                    break;
                case AppendOp s:
                    (data, exists) = ([.. data, .. s.Data.Span], true);
                    break;
                case CreateOp { Exclusive: true } when exists:
                    result = new StepResult(OpStatus.Exists);
                    break;
                case CreateOp:
                    exists = true;
                    break;
                case RollbackOp s:
                    State? before = GetStateAt(op.Object!, s.Snapshot);
                    exists = before is not null;
                    (data, xattrs, omap) = before is null ? ([], xattrs, omap) : (before.Data, before.Xattrs, before.Omap);
                    break;
                case ResumeOp when PausesToLose > 0:
                    PausesToLose--;
                    result = new StepResult(OpStatus.NotFound);
                    break;
                case PauseOp or ResumeOp:
                    break;
                case FindObjectsOp s:
                    result = Find(op.Pg, s);
                    break;
                case ListChangedObjectsOp s:
                    result = ListChanged(op.Pg, s, map);
                    break;
                case OmapSetOp s:
                    exists = true;
                    s.Values.ToList().ForEach(v => omap[v.Key] = v.Value.ToArray());
                    break;
                case SetXattrOp s:
                    xattrs[s.Name] = s.Value.ToArray();
                    break;
                case RemoveXattrOp s:
                    xattrs.Remove(s.Name);
                    break;
                case ListObjectsOp s:
                    result = List(op.Pg, s, map);
                    break;
                case { } when !exists:
                    result = new StepResult(OpStatus.NotFound);
                    break;
                case RemoveOp:
                    exists = false;
                    break;
                case AssertVersionOp s:
                    result = s.Version == GetVersion(op.Object!) ? StepResult.Done : new StepResult(OpStatus.VersionMismatch);
                    break;
                case CompareXattrOp s:
                    result = s.Value.Span.SequenceEqual(xattrs.GetValueOrDefault(s.Name))
                        ? StepResult.Done
                        : new StepResult(OpStatus.CompareFailed);
                    break;
                case ReadOp s:
                    result = new StepResult(OpStatus.Ok) { Data = data.AsMemory((int)Math.Min((ulong)data.Length, s.Offset)) };
                    result = s.Length > 0 && (ulong)result.Data.Length > s.Length
                        ? result with { Data = result.Data[..(int)s.Length] }
                        : result;
                    break;
                case StatOp:
                    result = new StepResult(OpStatus.Ok) { Stat = new ObjectStat((ulong)data.Length, GetVersion(op.Object!), 1000) };
                    break;
                case GetXattrOp s:
                    result = xattrs.TryGetValue(s.Name, out byte[]? value)
                        ? new StepResult(OpStatus.Ok) { Data = value }
                        : new StepResult(OpStatus.NoData);
                    break;
                case OmapGetKeysOp s:
                    result = new StepResult(OpStatus.Ok)
                    {
                        Values =
                        [
                            .. s.Keys.Where(omap.ContainsKey).Select(k => new KeyValuePair<string, ReadOnlyMemory<byte>>(k, omap[k])),
                        ],
                    };
                    break;
                case GetXattrsOp:
                    result = new StepResult(OpStatus.Ok)
                    {
                        Values = [.. xattrs.Select(x => new KeyValuePair<string, ReadOnlyMemory<byte>>(x.Key, x.Value))],
                    };
                    break;
            }

            results.Add(result);
            if (result.Status != OpStatus.Ok)
            {
                return new OsdOpReply(op.Id, result.Status, default, results);
            }
        }

        if (op.IsWrite)
        {
            CloneIfNeeded(op.Object!, map);
        }

        if (op.IsWrite && exists)
        {
            _versions[op.Object!] = _version + 1;
            _objects[op.Object!] = (data, xattrs);
            _omaps[op.Object!] = omap;
        }
        else if (op.IsWrite)
        {
            _objects.Remove(op.Object!);
        }

        return new OsdOpReply(op.Id, OpStatus.Ok, new Eversion(map.Epoch, ++_version), results);
    }

    private Eversion GetVersion(ObjectId id) => new(new Epoch(1), _versions.GetValueOrDefault(id.HeadId));

    private StepResult List(PgId pg, ListObjectsOp list, OsdMap map)
    {
        ObjectId[] found = [.. _objects.Keys.Union(_clones.Keys)
            .Where(id => id.Pool == pg.Pool && map.ObjectToPg(id.Pool, id.Hash) == pg && GetStateAt(id, list.Snapshot) is not null
                && (list.After is null || id.CompareTo(list.After) > 0) && (list.Namespace is null || list.Namespace == id.Namespace))
            .Order()
            .Take(Math.Min(list.Max, 7))];
        return new StepResult(OpStatus.Ok) { Objects = found, More = found.Length == 7 };
    }
}
