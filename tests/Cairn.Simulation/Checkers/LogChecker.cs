using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Log;
using Cairn.Pg.Storage;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that the stored PG logs match the history: they are identical on all replicas, contain no request twice,
/// contain every acknowledged write as far back as they reach and cover the older ones, agree with the stored objects,
/// and have all the dups of the running PGs.
/// </summary>
/// <param name="checksAcknowledged">
/// Whether acknowledged writes must be in the logs. This is false if disks that held the only replica were lost.
/// </param>
public sealed class LogChecker(bool checksAcknowledged) : IChecker
{
    private const string Property = "the PG log matches the history";

    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        OsdMap map = simCluster.Monitor.Map;
        IEnumerable<Operation> operations = simCluster.Operations.ByObject.SelectMany(static o => o.Value);
        ILookup<PgId?, Operation> writesByPg = operations
            .Where(IsAcknowledgedWrite)
            .ToLookup(o => GetPg(map, o.Object));
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                var pg = new PgId(pool.Id, seed);
                IEnumerable<Operation> acknowledged = checksAcknowledged ? writesByPg[pg] : [];
                foreach (string problem in CheckPg(simCluster, map, pg, acknowledged))
                {
                    yield return new Violation(Property, $"pg {pg}: {problem}");
                }
            }
        }
    }

    private static bool IsAcknowledgedWrite(Operation operation) =>
        operation.Reply is { Status: OpStatus.Ok } && operation.Steps.Any(static step => step.IsWrite);

    /// <returns>The object's PG, or null if its pool has been removed.</returns>
    private static PgId? GetPg(OsdMap map, ObjectId id)
    {
        if (!map.Pools.TryGetValue(id.Pool, out Pool? pool))
        {
            return null;
        }

        uint mask = ObjectHash.GetPgNumMask(pool.PgNum);
        return new PgId(id.Pool, ObjectHash.StableMod(id.Hash, pool.PgNum, mask));
    }

    private static List<string> CheckPg(SimCluster simCluster, OsdMap map, PgId pg, IEnumerable<Operation> acknowledged)
    {
        List<string> problems = [];
        PgLog? firstLog = null;
        foreach ((OsdId osd, PgId copy) in simCluster.PlacementCache.GetActing(map, pg))
        {
            SimOsd simOsd = simCluster.Osds[osd.Value];
            ModelStore store = simOsd.Disk.Store;
            if (!store.CollectionExists(copy))
            {
                // ReplicaChecker reports a missing replica.
                continue;
            }

            StoredPg stored = PgStorage.Read(store, copy);
            List<string> ofReplica = [];
            ofReplica.AddRange(FindRepeatedRequests(stored.Log));
            ofReplica.AddRange(FindUncoveredWrites(stored.Log, acknowledged));
            ofReplica.AddRange(CheckObjects(store, copy, stored));
            ofReplica.AddRange(CheckStatistics(store, copy, stored));
            if (firstLog is not null)
            {
                ofReplica.AddRange(Compare(firstLog, stored.Log));
            }

            PgHost? running = simOsd.Process?.Find(copy);
            if (running is not null)
            {
                ofReplica.AddRange(FindUnstoredDups(running.Group.Core.Log, stored.Log));
            }

            problems.AddRange(ofReplica.Select(problem => $"{osd}: {problem}"));
            firstLog ??= stored.Log;
        }

        if (firstLog is not null)
        {
            problems.AddRange(FindUnloggedWrites(firstLog, acknowledged));
        }

        return problems;
    }

    /// <summary>Finds the acknowledged writes that are newer than the log's tail, but are not in the log.</summary>
    private static IEnumerable<string> FindUnloggedWrites(PgLog log, IEnumerable<Operation> acknowledged)
    {
        // The history has the ids as the clients sent them, which is without a sender.
        HashSet<RequestId> logged = [.. GetEntries(log).Select(static entry => entry.Request with { Sender = 0 })];
        foreach (Operation operation in acknowledged)
        {
            if (!logged.Contains(operation.Id) && operation.Reply!.Version > log.Tail)
            {
                yield return $"the log does not contain {OperationFormatter.Format(operation)}";
            }
        }
    }

    private static IEnumerable<string> FindRepeatedRequests(PgLog log)
    {
        var requests = new HashSet<RequestId>();
        foreach (LogEntry entry in GetEntries(log).Where(static entry => entry.Request != default))
        {
            if (!requests.Add(entry.Request))
            {
                yield return $"request {entry.Request} was executed twice, the second time as {entry}";
            }
        }
    }

    /// <summary>Checks that no object is missing, and that each is in the state of its latest log entry.</summary>
    private static IEnumerable<string> CheckObjects(ModelStore store, PgId pg, StoredPg stored)
    {
        if (!stored.Missing.IsEmpty)
        {
            yield return $"{stored.Missing.Count} objects are missing in a clean PG";
        }

        var latest = new Dictionary<ObjectId, LogEntry>();
        foreach (LogEntry entry in GetEntries(stored.Log).Where(static entry => entry.ChangesObject))
        {
            latest[entry.Object] = entry;
        }

        foreach (LogEntry entry in latest.Values)
        {
            Eversion? storedVersion = store.TryStat(pg, entry.Object, out ObjectStat stat) ? stat.Version : null;
            Eversion? loggedVersion = entry.IsDelete ? null : entry.Version;
            if (storedVersion != loggedVersion)
            {
                yield return $"{entry.Object} is {storedVersion?.ToString() ?? "absent"}, after {entry}";
            }
        }
    }

    private static IEnumerable<string> CheckStatistics(ModelStore store, PgId pg, StoredPg stored)
    {
        IReadOnlyList<(ObjectId Id, ObjectStat Stat)> objects = store.ListObjects(pg, null, int.MaxValue);
        long bytes = objects.Sum(static o => (long)o.Stat.Size);
        int count = objects.Count(static o => !o.Stat.IsWhiteout);
        if (count != stored.Info.ObjectCount || bytes != stored.Info.Bytes)
        {
            yield return $"its statistics show {stored.Info.ObjectCount} objects and {stored.Info.Bytes} bytes, "
                + $"but it stores {count} objects and {bytes} bytes";
        }
    }

    /// <summary>
    /// Finds the requests that a running PG recognizes as duplicates, but would execute again after a restart.
    /// </summary>
    private static IEnumerable<string> FindUnstoredDups(PgLog running, PgLog stored)
    {
        foreach (DupEntry dup in running.ListDups())
        {
            if (dup.Request != default && !stored.TryFindRequest(dup.Request, out _))
            {
                yield return $"a restart would forget that request {dup.Request} was executed as {dup.Version}";
            }
        }
    }

    /// <summary>
    /// Finds the acknowledged writes that a replica neither has a record of nor covers with a floor or its horizon. As
    /// the primary, it would execute a late copy of such a write again.
    /// </summary>
    private static IEnumerable<string> FindUncoveredWrites(PgLog log, IEnumerable<Operation> acknowledged)
    {
        IEnumerable<DupEntry> records = log.ListDups().Concat(GetEntries(log).Select(static entry => entry.ToDup()));
        HashSet<RequestId> recorded = [.. records.Select(static record => record.Request with { Sender = 0 })];
        DroppedRequests dropped = log.Floors.ToSnapshot();
        foreach (Operation operation in acknowledged.Where(o => !recorded.Contains(o.Id)))
        {
            RequestId id = operation.Id;
            bool hasFloor = dropped.Floors.Any(f => f.Highest.Client == id.Client && f.Highest.Sequence >= id.Sequence);
            if (!hasFloor && operation.Reply!.Version > dropped.Horizon)
            {
                yield return $"it would apply a late copy of {OperationFormatter.Format(operation)}";
            }
        }
    }

    private static IEnumerable<string> Compare(PgLog first, PgLog other)
    {
        if (first.Head != other.Head)
        {
            yield return $"its log ends at {other.Head}, the primary's at {first.Head}";
        }

        Eversion tail = first.Tail > other.Tail ? first.Tail : other.Tail;
        IEnumerable<LogEntry> firstEntries = GetEntries(first).Where(e => e.Version > tail);
        IEnumerable<LogEntry> otherEntries = GetEntries(other).Where(e => e.Version > tail);
        if (!firstEntries.SequenceEqual(otherEntries))
        {
            yield return $"its log differs from the primary's after {tail}";
        }
    }

    private static IEnumerable<LogEntry> GetEntries(PgLog log) => Enumerable.Range(0, log.Count).Select(i => log[i]);
}
