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
/// contain every acknowledged write as far back as they reach, agree with the stored objects, and have all the dups of
/// the running PGs.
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
        var acknowledged = simCluster
            .Operations.ByObject.SelectMany(static o => o.Value)
            .Where(static o => o.Reply is { Status: OpStatus.Ok } && o.Steps.Any(static s => s.IsWrite))
            .ToLookup(o => GetPg(map, o.Object));
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                var pg = new PgId(pool.Id, seed);
                foreach (string problem in CheckPg(simCluster, map, pg, checksAcknowledged ? acknowledged[pg] : []))
                {
                    yield return new Violation(Property, $"pg {pg}: {problem}");
                }
            }
        }
    }

    private static PgId? GetPg(OsdMap map, ObjectId id) =>
        map.Pools.TryGetValue(id.Pool, out Pool? pool)
            ? new PgId(id.Pool, ObjectHash.StableMod(id.Hash, pool.PgNum, ObjectHash.GetPgNumMask(pool.PgNum)))
            : null;

    private IEnumerable<string> CheckPg(SimCluster simCluster, OsdMap map, PgId pg, IEnumerable<Operation> acknowledged)
    {
        PgLog? first = null;
        foreach ((OsdId osd, PgId copy) in simCluster.PlacementCache.GetActing(map, pg))
        {
            ModelStore store = simCluster.Osds[osd.Value].Disk.Store;
            if (!store.CollectionExists(copy))
            {
                continue; // The replica checker reports this.
            }

            StoredPg stored = PgStorage.Read(store, copy);
            IEnumerable<string> differences = first is null ? [] : Compare(first, stored.Log);
            List<string> problems = [.. CheckReplica(store, copy, stored), .. differences];
            if (simCluster.Osds[osd.Value].Process?.Find(copy) is { } running)
            {
                problems.AddRange(FindUnstoredDups(running.Group.Core.Log, stored.Log));
                problems.AddRange(FindImpossibleAges(running.Group.Core.Log, simCluster.Events.NowMs));
            }

            foreach (string problem in problems)
            {
                yield return $"{osd}: {problem}";
            }

            first ??= stored.Log;
        }

        if (first is null)
        {
            yield break;
        }

        // The history has the ids as the clients sent them, which is without a sender.
        HashSet<RequestId> logged = [.. GetEntries(first).Select(static entry => entry.Request with { Sender = 0 })];
        foreach (Operation operation in acknowledged)
        {
            if (!logged.Contains(operation.Id) && operation.Reply!.Version > first.Tail)
            {
                yield return $"the log does not contain {OperationFormatter.Format(operation)}";
            }
        }
    }

    private IEnumerable<string> CheckReplica(ModelStore store, PgId pg, StoredPg stored)
    {
        var requests = new HashSet<RequestId>();
        var latest = new Dictionary<ObjectId, LogEntry>();
        for (int i = 0; i < stored.Log.Count; i++)
        {
            LogEntry entry = stored.Log[i];
            if (entry.Request != default && !requests.Add(entry.Request))
            {
                yield return $"request {entry.Request} was executed twice, the second time as {entry}";
            }

            if (entry.ChangesObject)
            {
                latest[entry.Object] = entry;
            }
        }

        if (!stored.Missing.IsEmpty)
        {
            yield return $"{stored.Missing.Count} objects are missing in a clean PG";
        }

        foreach (LogEntry entry in latest.Values)
        {
            Eversion? storedVersion = store.TryStat(pg, entry.Object, out ObjectStat stat) ? stat.Version : null;
            if (storedVersion != (entry.IsDelete ? null : entry.Version))
            {
                yield return $"{entry.Object} is {storedVersion?.ToString() ?? "absent"}, after {entry}";
            }
        }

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
        List<DupEntry> storedDups = stored.ListDups();
        foreach (DupEntry dup in running.ListDups())
        {
            // The store trims dups by version and the PG by count, so they can disagree about the oldest. A log that
            // knows that it has dropped requests rejects a resend that may be one of them.
            bool isTrimmed = stored.HasUntrackedRequests && storedDups.Count > 0 && dup.Version < storedDups[0].Version;
            if (dup.Request != default && !isTrimmed && !stored.TryFindRequest(dup.Request, out _))
            {
                yield return $"a restart would forget that request {dup.Request} was executed as {dup.Version}";
            }
        }
    }

    /// <summary>
    /// A request that seems older than it is may be executed twice. Wall clocks would produce such ages.
    /// </summary>
    private static IEnumerable<string> FindImpossibleAges(PgLog running, long runMs)
    {
        long mostDriftMs = runMs / PgTime.DriftDivisor;
        foreach (RequestAge age in running.Ages)
        {
            if (age.AgeMs > runMs + mostDriftMs)
            {
                yield return $"the requests up to version {age.UpTo} seem {age.AgeMs} ms old, but the run began {runMs} ms ago";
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
        var left = GetEntries(first).Where(e => e.Version > tail);
        var right = GetEntries(other).Where(e => e.Version > tail);
        if (!left.SequenceEqual(right))
        {
            yield return $"its log differs from the primary's after {tail}";
        }
    }

    private static IEnumerable<LogEntry> GetEntries(PgLog log) => Enumerable.Range(0, log.Count).Select(i => log[i]);
}
