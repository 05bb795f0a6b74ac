using Cairn.Maps;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg;
using Cairn.Pg.Ops;
using Cairn.Simulation.Stores;

namespace Cairn.Client.Tests.Fakes;

/// <summary>
/// Runs requests through the OSD's own validator, executor and lister, on the simulator's store. All fake OSDs share
/// one instance, as if replication were instantaneous. Each write is applied only once. Nothing is authorized, fenced
/// or paused. Thread-safe.
/// </summary>
internal sealed class InMemoryPrimary
{
    /// <summary>Short pages make clients follow the cursor.</summary>
    private static readonly OpLimits Limits = new() { MaxListEntries = 7 };

    private static readonly OpCaller Caller = new("client.admin", 1);

    private readonly Lock _lock = new();
    private readonly ModelStore _store = new();
    private readonly Dictionary<RequestId, OsdOpReply> _applied = [];

    // The clock stands still, so no lock expires.
    private readonly LeaseTable _leases = new(static () => default, new Pg.LeaseBudget());
    private ulong _version;

    /// <summary>
    /// The number of pauses that will expire before their client resumes them, once a snapshot has been created.
    /// </summary>
    public int PausesToLose { get; set; }

    /// <summary>The number of objects, without snapshot clones.</summary>
    public int Count =>
        _store
            .ListCollections()
            .SelectMany(c => _store.ListObjects(c, null, int.MaxValue))
            .Count(static o => !o.Stat.IsWhiteout);

    public byte[] GetData(ObjectId id) => _store.Content[GetCollection(id.Pool)].Objects[id].Data;

    public OsdOpReply Apply(OsdOp op, OsdMap map)
    {
        lock (_lock)
        {
            if (_applied.TryGetValue(op.Id, out OsdOpReply? earlier))
            {
                return earlier;
            }

            OpOutcome outcome = ValidateAndExecute(op, map);
            OsdOpReply reply = new(op.Id, outcome.Status, outcome.Version, outcome.Results, outcome.Message);
            if (op.IsWrite)
            {
                _applied[op.Id] = reply;
            }

            return reply;
        }
    }

    private OpOutcome ValidateAndExecute(OsdOp op, OsdMap map)
    {
        if (OpValidator.Validate(op, Limits) is { } error)
        {
            return OpOutcome.CreateRejected(error.Status, error.Message);
        }

        return op.Object is { } id ? Execute(id, op.Steps, map) : ExecutePgStep(op.Pg, op.Steps[0], map);
    }

    /// <summary>
    /// One collection holds all objects of a pool, so that a test can split PGs just by changing the map.
    /// </summary>
    private static PgId GetCollection(long pool) => new(pool, 0);

    private OpOutcome Execute(ObjectId id, IReadOnlyList<ObjectOp> steps, OsdMap map)
    {
        PgId collection = GetCollection(id.Pool);
        SnapshotSet snapshots = map.GetSnapshots(id.Pool, id.Namespace);
        if (id.Snapshot != ObjectId.Head)
        {
            if (!snapshots.Contains(id.Snapshot))
            {
                return OpOutcome.CreateRejected(OpStatus.NoSuchSnapshot, "");
            }

            id = ObjectCloneQuery.FindAtSnapshot(_store, collection, id.HeadId, id.Snapshot)?.Id ?? id;
        }

        OpExecutor executor = new(_store, collection, static () => Limits, _leases);
        StoreTransaction changes = new StoreTransaction().Add(new CreateCollection());
        Eversion version = new(map.Epoch, ++_version);
        ulong newest = steps.Any(static s => s.IsWrite) ? snapshots.Newest : 0;
        OpOutcome outcome = executor.Execute(id, steps, version, nowUnixMs: 1000, changes, null, newest, Caller);
        if (outcome.NeedsData)
        {
            ObjectId source = outcome.RequiredObject ?? id;
            FetchedData data = new(
                outcome.Before,
                [.. outcome.RequiredExtents.Select(e => _store.Read(collection, source, e.Offset, e.Length)!.Value)]
            );
            outcome = executor.Execute(id, steps, version, nowUnixMs: 1000, changes, data, newest, Caller);
        }

        _store.Flush(_store.Submit(collection, changes));
        return outcome;
    }

    private OpOutcome ExecutePgStep(PgId pg, ObjectOp step, OsdMap map)
    {
        if (step is ResumeOp && map.NewestSnapshot > 0 && PausesToLose > 0)
        {
            PausesToLose--;
            return OpOutcome.CreateRejected(OpStatus.NotFound, "");
        }

        PgId collection = GetCollection(pg.Pool);
        StepResult result = step switch
        {
            PauseOp or ResumeOp => StepResult.Done,
            FindObjectsOp find => ObjectLister.GetExistenceBitmap(_store, collection, find, static _ => false),
            // The collection holds the entire pool, so the listing must skip the objects of other PGs.
            _ => ObjectLister.List(_store, collection, step, Limits, isRemoved: id =>
                map.ObjectToPg(id.Pool, id.Hash) != pg
            ),
        };
        return new OpOutcome { Results = [result] };
    }
}
