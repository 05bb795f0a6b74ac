using Cairn.Maps;
using Cairn.Maps.Losses;
using Cairn.Maps.Stats;
using Cairn.Objects.Operations;
using Cairn.Pg.Info;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Simulation.Remedies;

/// <summary>Compares what health and its remedies claim with what is on the disks.</summary>
/// <remarks>
/// The disks are surveyed right before and right after each incident. An object that disappears at any other time was
/// destroyed by the cluster or by a remedy. That is acceptable only if the administrator has given it up.
/// </remarks>
public sealed class RemedyChecker : IChecker
{
    public const string KeepsData = "only incidents and remedies that say so destroy data";
    public const string NeedsLoss = "data is given up only if it no longer exists";
    public const string NamesLoss = "health names what was lost";
    public const string KeepsPromise = "HEALTH_OK means that any one failure domain can fail";

    /// <summary>The time that a failure takes to show in health: heartbeats, reports, and maps that arrive late.</summary>
    public const long ReportDelayUs = 9_000_000;

    private readonly SimCluster _simCluster;
    private readonly Hardware _hardware;
    private readonly IReadOnlyList<TrackedObject> _objects;
    private readonly List<Violation> _violations = [];

    /// <summary>The objects that are covered by a loss which health has reported.</summary>
    private readonly HashSet<TrackedObject> _named = [];

    /// <summary>The newest epoch in which a loss was accepted, among those that have been checked.</summary>
    private Epoch _lastLossEpoch;

    private string _lastRemedy = "none";
    private long _lastRemedyUs;

    /// <summary>The number of OSDs that were running at the last health report, and when that number last fell.</summary>
    private int _runningCount;
    private long _lastStopUs;

    /// <summary>The last time at which an incident or a mistake may have destroyed data.</summary>
    private long _lastDamageUs;

    internal RemedyChecker(SimCluster simCluster, Hardware hardware, IReadOnlyList<TrackedObject> objects)
    {
        _simCluster = simCluster;
        _hardware = hardware;
        _objects = objects;
    }

    /// <summary>Whether an object had to be restored, or the final reads did not return it correctly.</summary>
    public bool HasSeenLoss { get; private set; }

    private IEnumerable<SimOsd> IntactOsds => _simCluster.Osds.Where(_hardware.HasData);

    private SimOsd[] RunningOsds => [.. IntactOsds.Where(static osd => osd.IsRunning)];

    private IEnumerable<TrackedObject> Survivors => _objects.Where(static target => !target.IsLost);

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    /// <summary>Requires that nothing has been destroyed since the last incident, unless it was given up.</summary>
    internal void CheckNothingDestroyed()
    {
        DiskSurvey disks = Survey(IntactOsds);
        foreach (TrackedObject target in Survivors.Where(target => !disks.CanRecover(target)))
        {
            target.IsLost = true;

            // Nothing could have shown that the remaining copies are corrupt.
            bool isExcused = target.IsGivenUp || disks.SeemsRecoverable(target);
            if (!isExcused)
            {
                Add(KeepsData, $"{Describe(target)} no longer exists; the last remedy was: {_lastRemedy}");
            }
        }
    }

    /// <summary>Starts tracking a new version. An incident may have destroyed it while its reply was on the way.</summary>
    internal void OnAcknowledged(TrackedObject target, long sentUs)
    {
        if (sentUs > _lastDamageUs)
        {
            target.IsLost = false;
            target.IsGivenUp = false;
            return;
        }

        target.IsLost = !Survey(IntactOsds).CanRecover(target);
    }

    /// <summary>Records which objects an incident has destroyed.</summary>
    internal void OnIncident()
    {
        _lastDamageUs = _simCluster.Events.NowUs;
        DiskSurvey disks = Survey(IntactOsds);
        foreach (TrackedObject target in Survivors.Where(target => !disks.CanRecover(target)))
        {
            _simCluster.Trace($"checker: {Describe(target)} is lost");
            target.IsLost = true;
        }
    }

    /// <summary>Records that the administrator has knowingly risked the data that depends on an intact OSD.</summary>
    internal void OnGivenUp(IReadOnlyCollection<SimOsd> osds)
    {
        _lastDamageUs = _simCluster.Events.NowUs;
        DiskSurvey others = Survey(IntactOsds.Except(osds));
        foreach (TrackedObject target in Survivors.Where(target => !others.CanRecover(target)))
        {
            target.IsGivenUp = true;
        }
    }

    /// <summary>Called right before a remedy is taken, so that later damage is attributed to it.</summary>
    internal void OnRemedy(Remedy remedy)
    {
        CheckNothingDestroyed();
        _lastRemedy = RemedyFormatter.FormatHeading(remedy);
        _lastRemedyUs = _simCluster.Events.NowUs;
        if (remedy.Risk != RemedyRisk.LosesData || _simCluster.Options.DataShards == 0)
        {
            return;
        }

        _lastDamageUs = _simCluster.Events.NowUs;

        // Fewer than k shards cannot show whether a write was acknowledged, so its older version is given up too.
        foreach (TrackedObject target in _objects.Where(static target => target.IsBeingWritten))
        {
            target.IsGivenUp = true;
        }
    }

    /// <summary>Requires that each loss that has just been accepted is real.</summary>
    internal void OnMapChanged()
    {
        LossRecord[] accepted = [.. _simCluster.Monitor.Map.Losses.Records.Where(loss => loss.Epoch > _lastLossEpoch)];
        foreach (LossRecord loss in accepted)
        {
            _lastLossEpoch = _simCluster.Monitor.Map.Epoch;
            _lastDamageUs = _simCluster.Events.NowUs;
            _simCluster.Coverage.Count("loss", $"{loss.Kind}");
            CheckNothingDestroyed();
            CheckLossIsReal(loss);
        }
    }

    /// <summary>Requires that an object which the administrator restores from a backup has no good copy.</summary>
    internal void OnRestored(TrackedObject target)
    {
        HasSeenLoss = true;
        _simCluster.Coverage.Count("loss", "an object without a good copy");

        // No list can exclude an object that is overwritten while the remedy is taken.
        bool hasChanged = target.IsBeingWritten || target.AcknowledgedUs > _lastRemedyUs;
        if (IsIntact(target) && !hasChanged)
        {
            Add(NeedsLoss, $"{Describe(target)} is on the disks, but is said to have no good copy");
        }
    }

    /// <summary>Records the losses that a report names, and checks the promise if it says HEALTH_OK.</summary>
    internal void OnHealth(HealthReport report)
    {
        IEnumerable<HealthSubject> namedPgs = report
            .Checks.Where(c => c.Code == "DATA_LOST")
            .SelectMany(c => c.Subjects);
        foreach (LossRecord loss in _simCluster.Monitor.Map.Losses.Unacknowledged)
        {
            if (namedPgs.Any(subject => subject.Name == $"{loss.Pg}"))
            {
                _named.UnionWith(ListAffected(loss));
            }
        }

        // A replacement stops its OSD a moment before the map shows that.
        int runningCount = RunningOsds.Length;
        if (runningCount < _runningCount)
        {
            _lastStopUs = _simCluster.Events.NowUs;
        }

        _runningCount = runningCount;
        long lastFailureUs = Math.Max(_hardware.LastFailureUs, _lastStopUs);
        bool haveReportsArrived = _simCluster.Events.NowUs > lastFailureUs + ReportDelayUs;
        if (report.Status == HealthSeverity.HealthOk && haveReportsArrived)
        {
            CheckRedundancy(static (disks, target) => disks.SeemsRecoverable(target));
            CheckAvailability();
        }
    }

    /// <summary>Checks the promise of HEALTH_OK once deep scrubs have read everything.</summary>
    internal void CheckFinalRedundancy() => CheckRedundancy(static (disks, target) => disks.CanRecover(target));

    /// <summary>Requires that an object has its acknowledged content, unless it is lost and health has named it.</summary>
    internal void OnFinalRead(TrackedObject target, OsdOpReply reply)
    {
        bool isValid =
            reply.Status == OpStatus.Ok
            && target.ValidContents.Exists(c => reply.Results[0].Data.Span.SequenceEqual(c));
        if (isValid)
        {
            return;
        }

        HasSeenLoss = true;
        string result = reply.Status == OpStatus.Ok ? "older content" : $"{reply.Status}";
        if (IsIntact(target))
        {
            Add(KeepsData, $"{Describe(target)} is on the disks, but a read returns {result}");
        }

        if (!_named.Contains(target))
        {
            Add(NamesLoss, $"a read of {Describe(target)} returns {result}, but health has not named it");
        }
    }

    private static string Describe(TrackedObject target) => $"{target.Id.Name} ({target.Version}, pg {target.Pg})";

    private static bool IsIntact(TrackedObject target) => !target.IsLost && !target.IsGivenUp;

    private TrackedObject[] ListAffected(LossRecord loss)
    {
        IEnumerable<TrackedObject> inPg = _objects.Where(target => loss.Covers(target.Pg));
        return [.. inPg.Where(target => loss.IsOfWholePg || loss.Objects.Any(lost => lost.Name == target.Id.Name))];
    }

    /// <summary>
    /// Giving up recent writes or reverting objects destroys nothing that exists, which the other checks verify. A PG is
    /// recreated as a whole, so the objects of which its incomplete copies have enough are lost with the others.
    /// </summary>
    private void CheckLossIsReal(LossRecord loss)
    {
        TrackedObject[] affected = ListAffected(loss);
        if (loss.Kind != LossKind.AllObjects || affected.Length == 0)
        {
            return;
        }

        if (HasCompleteCopy(loss))
        {
            Add(NeedsLoss, $"all objects of pg {loss.Pg} are given up, although an outdated copy of it is complete");
        }

        if (affected.All(IsIntact))
        {
            Add(NeedsLoss, $"all objects of pg {loss.Pg} are given up, although each of them is on the disks");
        }

        foreach (TrackedObject target in affected.Where(IsIntact))
        {
            _simCluster.Coverage.Count("loss", "an intact object is given up with its PG");
            target.IsGivenUp = true;
        }
    }

    /// <summary>
    /// Whether running OSDs have a complete replica of a PG, or k complete shards of one activation. The survey of the
    /// disks cannot show that, because it counts an object as lost if only an older version is left.
    /// </summary>
    private bool HasCompleteCopy(LossRecord loss)
    {
        IEnumerable<PgInfo> complete = IntactOsds
            .Where(static osd => osd.IsRunning)
            .SelectMany(static osd => osd.Process!.Pgs)
            .Select(static host => host.Group.Info)
            .Where(info => info.Pg.WithoutShard == loss.Pg && !info.IsEmpty && !info.IsIncomplete);
        return complete
            .GroupBy(static info => info.LastEpochStarted)
            .Any(copies => copies.DistinctBy(static info => info.Pg.Shard).Count() >= _simCluster.Options.DataShards);
    }

    private DiskSurvey Survey(IEnumerable<SimOsd> osds) => new(_simCluster, osds);

    private void CheckRedundancy(Func<DiskSurvey, TrackedObject, bool> survives)
    {
        CheckNothingDestroyed();
        _simCluster.Coverage.Count("checked", "the promise of HEALTH_OK");
        SimOsd[] running = RunningOsds;
        ReclaimGivenUpObjects(Survey(running));
        foreach (IGrouping<string, SimOsd> domain in GroupByFailureDomain(running))
        {
            DiskSurvey others = Survey(running.Except(domain));
            TrackedObject? exposed = Survivors.FirstOrDefault(target => !target.IsGivenUp && !survives(others, target));
            if (exposed is not null)
            {
                Add(KeepsPromise, $"{Describe(exposed)} would be lost with {domain.Key}");
            }
        }
    }

    /// <summary>
    /// Protects the objects again that were given up, but are still on the running OSDs of a healthy cluster. One
    /// mistake would otherwise excuse their loss for the rest of the history.
    /// </summary>
    private void ReclaimGivenUpObjects(DiskSurvey running)
    {
        foreach (TrackedObject target in Survivors.Where(target => target.IsGivenUp && running.CanRecover(target)))
        {
            _simCluster.Coverage.Count("checked", "an object that was given up has survived");
            target.IsGivenUp = false;
        }
    }

    /// <summary>Requires that each PG would still have enough running members to serve clients.</summary>
    private void CheckAvailability()
    {
        OsdMap map = _simCluster.Monitor.Map;
        SimOsd[] running = RunningOsds;
        foreach (IGrouping<string, SimOsd> domain in GroupByFailureDomain(running))
        {
            OsdId[] others = [.. running.Except(domain).Select(static osd => osd.Id)];
            foreach (PgId pg in PlacementCache.ListPgs(map))
            {
                int members = _simCluster.PlacementCache.Map(map, pg).Acting.Intersect(others).Count();
                if (members < map.Pools[pg.Pool].MinSize)
                {
                    Add(KeepsPromise, $"pg {pg} would have only {members} member(s) without {domain.Key}");
                }
            }
        }
    }

    /// <summary>The domain is the disk only in a cluster that began on one host, and still has too few for its pool.</summary>
    private IEnumerable<IGrouping<string, SimOsd>> GroupByFailureDomain(SimOsd[] running)
    {
        OsdMap map = _simCluster.Monitor.Map;
        int hosts = running.Where(osd => map.GetOsd(osd.Id)!.In).DistinctBy(static osd => osd.Host).Count();
        bool beganOnOneHost = _simCluster.Options.OsdCount == _simCluster.Options.OsdsPerHost;
        int hostsForSpreading = _simCluster.Options.DataShards > 0 ? _simCluster.Options.PoolSize : 2;
        bool isDisk = beganOnOneHost && hosts < hostsForSpreading;
        return running.GroupBy(osd => isDisk ? $"{osd.Id}" : osd.Host);
    }

    /// <summary>Records the first violation of each property.</summary>
    private void Add(string property, string text)
    {
        if (!_violations.Exists(violation => violation.Property == property))
        {
            _simCluster.Trace($"checker: {property}: {text}");
            _violations.Add(new Violation(property, text));
        }
    }
}
