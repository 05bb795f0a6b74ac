using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Missing;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Keeps track of the errors that scrubs find, until they are repaired. It collects the inconsistencies of the running
/// scrub in memory. When the scrub completes, it starts the repairs, and stores the counts as the PG's findings.
/// </summary>
/// <param name="findings">The stored findings of earlier scrubs.</param>
/// <remarks>
/// An object that is being repaired stays in the stored findings until its repair is complete, so a crash or a new
/// interval that cancels the repair does not hide the error.
/// </remarks>
internal sealed class ScrubErrorTracker(
    PgContext pg,
    ObjectLockTable locks,
    MissingLocator missingLocator,
    ScrubFindings findings
)
{
    /// <summary>The maximum number of objects that are listed individually. Further ones are only counted.</summary>
    private const int MaxReported = 1000;

    /// <summary>The inconsistent objects that the latest scrub has found so far, up to the limit.</summary>
    private readonly List<InconsistentObject> _found = [];

    /// <summary>The errors that the latest scrub has found so far, including those beyond the limit.</summary>
    private readonly SortedDictionary<OsdId, ErrorCounts> _countsByOsd = [];

    /// <summary>
    /// The inconsistent objects that have not been written since. The log may not reach back far enough to determine
    /// that.
    /// </summary>
    private readonly HashSet<ObjectId> _unwritten = [];

    /// <summary>The discarded errors of strays that were down, and so could not be removed.</summary>
    private readonly List<OsdScrubErrors> _errorsOfDownStrays = [];

    /// <summary>The serial number of the input in which the latest scrub began.</summary>
    private ulong _scrubBeganAtInput;

    /// <summary>
    /// The objects being repaired. They count as errors until the repair completes, because a new interval cancels it.
    /// </summary>
    private List<InconsistentObject> _repairing = [];

    /// <summary>Whether recovery has yet to replace bad copies.</summary>
    public bool HasPendingRepairs => _repairing.Count > 0;

    /// <summary>The number of errors that scrubs found and that have not been repaired.</summary>
    public int ErrorCount => findings.GetErrorCount(pg.History);

    /// <summary>The number of errors per OSD, where known.</summary>
    public IEnumerable<KeyValuePair<OsdId, int>> ErrorsByOsd =>
        findings.ByOsd.Select(CountCurrentErrors).Where(static osdAndCount => osdAndCount.Value > 0);

    /// <summary>The objects behind <see cref="ErrorCount"/> that this primary found, up to a limit.</summary>
    public IReadOnlyList<InconsistentObject> Inconsistencies { get; private set; } = [];

    /// <summary>Whether there are errors whose OSDs only another deep scrub can determine.</summary>
    public bool HasUntracedErrors => ErrorCount > ErrorsByOsd.Sum(static osdAndCount => osdAndCount.Value);

    /// <summary>The part of <see cref="ErrorCount"/> that a repair is known to be unable to resolve.</summary>
    public int UnrepairableCount
    {
        get
        {
            int listed = Inconsistencies.Sum(static item => item.IsRepairable ? 0 : item.ErrorsByOsd.Count);
            return Math.Min(listed, ErrorCount);
        }
    }

    /// <summary>Called when the object is written, which makes the findings about it out of date.</summary>
    public void OnWrite(ObjectId id) => _unwritten.Remove(id);

    /// <summary>Called when a damaged shard could not be replaced, so that the object remains inconsistent.</summary>
    public void OnRepairFailed(ObjectId id)
    {
        if (pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
        {
            RecordFailure(id, stat.Version, HasLostStripe(id, stat.Version));
        }
    }

    /// <summary>Called when too few shards can read a stripe of an object.</summary>
    public void OnStripeLost(ObjectId id, Eversion version) => RecordFailure(id, version, hasLostStripe: true);

    private bool HasLostStripe(ObjectId id, Eversion version) =>
        pg.Damage.Find(id, version)?.Failure?.HasLostStripe == true;

    private void RecordFailure(ObjectId id, Eversion version, bool hasLostStripe)
    {
        pg.Damage.GetOrAdd(id, version).Failure = new DamageFailure(pg.InputSerial, hasLostStripe);
        Inconsistencies = [.. Inconsistencies.Select(MarkIfUnrepairable)];
        pg.MarkStatsDirty();
        EnsureReported(id);
    }

    /// <summary>
    /// Compares the failures with new findings. A failure that the scrub has not confirmed is resolved, unless it
    /// happened after the scrub began, which may have passed the object by then.
    /// </summary>
    private void ReconcileFailures()
    {
        HashSet<ObjectId> listed = [.. Inconsistencies.Select(static item => item.Object)];
        pg.Damage.ClearFailures(record =>
            record.Failure?.Input < _scrubBeganAtInput && !listed.Contains(record.Object)
        );
        foreach (DamageRecord record in pg.Damage.Records.Where(static record => record.Failure is not null))
        {
            EnsureReported(record.Object);
        }
    }

    /// <summary>
    /// Stores an error unless the findings already cover the object, so that the PG is reported as inconsistent even
    /// under another primary, and is deep scrubbed.
    /// </summary>
    private void EnsureReported(ObjectId id)
    {
        // Errors are discarded when their shards move, so the findings cover the object only while none is moving.
        bool isListed = Inconsistencies.Any(item => item.Object.Equals(id));
        bool isCovered = isListed && pg.HasBeenClean;
        if (!isCovered)
        {
            EnsureUntracedError();
        }
    }

    /// <summary>Stores an error without an OSD, unless there is one. A deep scrub then finds out what is damaged.</summary>
    private void EnsureUntracedError()
    {
        if (HasUntracedErrors)
        {
            return;
        }

        bool areDeepErrorsCurrent = findings.DeepScrubUnixMs == pg.History.LastDeepScrubUnixMs;
        int deepErrors = areDeepErrorsCurrent ? findings.DeepErrors : 0;
        SaveFindings(findings with { DeepScrubUnixMs = pg.History.LastDeepScrubUnixMs, DeepErrors = deepErrors + 1 });
        SendToReplicas(findings);
    }

    /// <summary>Removes the authoritative copy from an inconsistency whose object has a lost stripe.</summary>
    private InconsistentObject MarkIfUnrepairable(InconsistentObject item)
    {
        // If k shards are readable, the lost stripe has been overwritten or trimmed since.
        bool hasTooFewGoodShards = pg.Pool.Size - item.ErrorsByOsd.Count < pg.Backend.DataShards;
        bool isUnrepairable = hasTooFewGoodShards && HasLostStripe(item.Object, item.Version);
        return isUnrepairable ? item with { AuthoritativeOsd = null } : item;
    }

    public void EndInterval()
    {
        _found.Clear();
        _unwritten.Clear();
        _repairing = [];

        // A replica is not notified of which objects are repaired, so its list would become stale.
        if (!pg.IsPrimary)
        {
            Inconsistencies = [];
            pg.Damage.ClearFailures(static _ => true);
        }
    }

    public void BeginScrub()
    {
        _scrubBeganAtInput = pg.InputSerial;
        _countsByOsd.Clear();
        _found.Clear();
        _unwritten.Clear();
    }

    /// <summary>Records and logs the inconsistencies in one chunk of the running scrub.</summary>
    public void Record(IReadOnlyList<InconsistentObject> inconsistencies)
    {
        foreach (InconsistentObject item in inconsistencies)
        {
            // An object that is known to be missing will be recovered anyway.
            if (IsMissingAnywhere(item.Object))
            {
                continue;
            }

            AdjustErrorCounts(item, delta: 1);
            pg.LogEvent(PgEventLevel.Error, $"scrub: {item}");
            if (_found.Count < MaxReported)
            {
                _found.Add(item);
                _unwritten.Add(item.Object);
            }
        }
    }

    /// <summary>Starts the repairs if the scrub was to make any, and stores and logs its result.</summary>
    public void CompleteScrub(ScrubCommand scrub)
    {
        int errorCount = _countsByOsd.Values.Sum(static counts => counts.Shallow + counts.Deep);
        _repairing = scrub.Repair ? StartRepairs() : [];
        int repairCount = _repairing.Sum(static item => item.ErrorsByOsd.Count);

        if (scrub.Deep)
        {
            StoreDeepResult(pg.Now.UnixMs);
        }
        else
        {
            StoreShallowResult(pg.Now.UnixMs);
        }

        pg.ShareHistory();
        pg.MarkStatsDirty();
        LogResult(scrub, errorCount, repairCount);
    }

    /// <summary>Replaces all earlier results, because a deep scrub checks everything.</summary>
    private void StoreDeepResult(long now)
    {
        Inconsistencies = [.. _found.Select(MarkIfUnrepairable)];
        pg.History = pg.History with { LastScrubUnixMs = now, LastDeepScrubUnixMs = now };
        SaveFindings(BuildDeepFindings(now));
        ReconcileFailures();
    }

    /// <summary>Replaces the earlier results, except for errors that only a deep scrub can find.</summary>
    private void StoreShallowResult(long now)
    {
        IEnumerable<InconsistentObject> deepOnly = Inconsistencies.Where(static item => item.IsDeepOnly);
        Inconsistencies = [.. _found.Concat(deepOnly).Take(MaxReported)];
        pg.History = pg.History with { LastScrubUnixMs = now };
        SaveFindings(BuildShallowFindings(now));
    }

    /// <summary>Removes the repaired objects from the findings, now that every replica is complete.</summary>
    public void CompleteRepairs()
    {
        if (!HasPendingRepairs)
        {
            return;
        }

        _repairing.RemoveAll(item => pg.Damage.HasFailedRepair(item.Object));
        foreach (InconsistentObject item in _repairing)
        {
            AdjustErrorCounts(item, delta: -1);
        }

        HashSet<ObjectId> repaired = [.. _repairing.Select(static item => item.Object)];
        Inconsistencies = [.. Inconsistencies.Where(item => !repaired.Contains(item.Object))];
        _repairing = [];

        SaveFindings(BuildDeepFindings(findings.ScrubUnixMs));
        ReconcileFailures();
        SendToReplicas(findings);
        pg.MarkStatsDirty();
    }

    /// <summary>
    /// Discards errors on replicas that no longer matter: strays, and those that were rebuilt on a new disk.
    /// </summary>
    public void DiscardObsoleteErrors()
    {
        // A stray that has rejoined the PG has caught up from the log, which has left its damaged objects as they were.
        if (_errorsOfDownStrays.RemoveAll(errors => !IsObsolete(errors)) > 0)
        {
            EnsureUntracedError();
        }

        _errorsOfDownStrays.AddRange(findings.ByOsd.Where(errors => IsObsolete(errors) && !pg.Map.IsUp(errors.Osd)));

        ScrubFindings remaining = findings.WithoutObsoleteErrors(IsObsolete);
        if (remaining.HasSameCounts(findings))
        {
            return;
        }

        Inconsistencies = [.. Inconsistencies.Where(item => AffectsListedOsd(item, remaining))];
        SaveFindings(remaining);
        SendToReplicas(remaining);
    }

    /// <summary>Sends the findings to the replicas, if there are any errors.</summary>
    public void ShareFindings()
    {
        if (ErrorCount > 0)
        {
            SendToReplicas(findings);
        }
    }

    /// <summary>Stores the primary's findings on a replica.</summary>
    public void AdoptFindings(ScrubFindings reported)
    {
        if (!reported.HasSameCounts(findings))
        {
            SaveFindings(reported);
        }
    }

    private KeyValuePair<OsdId, int> CountCurrentErrors(OsdScrubErrors errors) =>
        KeyValuePair.Create(errors.Osd, findings.CountErrors(errors, pg.History));

    private bool IsMissingAnywhere(ObjectId id) =>
        pg.Missing.Contains(id) || pg.Replicas.Any(osd => pg.Peers[osd].Missing?.Contains(id) == true);

    private bool IsObsolete(OsdScrubErrors errors)
    {
        bool isMember = pg.Interval.UpOsds.Contains(errors.Osd) || pg.Interval.ActingOsds.Contains(errors.Osd);
        if (!isMember)
        {
            return true;
        }

        return pg.Map.GetOsd(errors.Osd)?.Uuid != errors.Store;
    }

    /// <summary>Whether the object has a bad copy on one of the OSDs that the findings list.</summary>
    private static bool AffectsListedOsd(InconsistentObject item, ScrubFindings listed)
    {
        foreach (PeerId badCopy in item.ErrorsByOsd.Keys)
        {
            if (listed.ByOsd.Any(errors => errors.Osd == badCopy.Osd))
            {
                return true;
            }
        }

        return false;
    }

    private void AdjustErrorCounts(InconsistentObject item, int delta)
    {
        foreach (PeerId badCopy in item.ErrorsByOsd.Keys)
        {
            ErrorCounts counts = _countsByOsd.GetValueOrDefault(badCopy.Osd);
            if (item.IsDeepOnly)
            {
                _countsByOsd[badCopy.Osd] = counts with { Deep = counts.Deep + delta };
            }
            else
            {
                _countsByOsd[badCopy.Osd] = counts with { Shallow = counts.Shallow + delta };
            }
        }
    }

    /// <returns>The objects that will be repaired.</returns>
    private List<InconsistentObject> StartRepairs()
    {
        List<InconsistentObject> started = [];
        foreach (InconsistentObject item in _found)
        {
            bool isWritten = !_unwritten.Contains(item.Object);
            if (ScrubRepairer.TryStartRepair(pg, locks, missingLocator, item, isWritten))
            {
                started.Add(item);
            }
        }

        return started;
    }

    private void LogResult(ScrubCommand scrub, int errorCount, int repairCount)
    {
        PgEventLevel level = errorCount > 0 ? PgEventLevel.Error : PgEventLevel.Info;
        string kind = scrub.Deep ? "deep scrub" : "scrub";
        string repairs = scrub.Repair ? $", repairing {repairCount}" : "";
        pg.LogEvent(level, $"{kind} found {errorCount} error(s){repairs}");
    }

    /// <summary>Builds the findings of a deep scrub, which replace all earlier ones.</summary>
    private ScrubFindings BuildDeepFindings(long scrubUnixMs)
    {
        Dictionary<OsdId, int> deepErrorsByOsd = _countsByOsd.ToDictionary(static c => c.Key, static c => c.Value.Deep);
        return new ScrubFindings
        {
            ScrubUnixMs = scrubUnixMs,
            Errors = CountShallowErrors(),
            DeepScrubUnixMs = scrubUnixMs,
            DeepErrors = deepErrorsByOsd.Values.Sum(),
            ByOsd = ListErrorsByOsd(deepErrorsByOsd),
        };
    }

    /// <summary>Builds the findings of a shallow scrub, which keep the errors that only a deep one can find.</summary>
    private ScrubFindings BuildShallowFindings(long scrubUnixMs)
    {
        Dictionary<OsdId, int> deepErrorsByOsd = findings.ByOsd.ToDictionary(
            static e => e.Osd,
            static e => e.DeepErrors
        );
        return findings with
        {
            ScrubUnixMs = scrubUnixMs,
            Errors = CountShallowErrors(),
            ByOsd = ListErrorsByOsd(deepErrorsByOsd),
        };
    }

    private int CountShallowErrors() => _countsByOsd.Values.Sum(static counts => counts.Shallow);

    /// <summary>Lists the OSDs that have shallow errors from the latest scrub, or any of these deep errors.</summary>
    private ImmutableArray<OsdScrubErrors> ListErrorsByOsd(Dictionary<OsdId, int> deepErrorsByOsd)
    {
        List<OsdScrubErrors> byOsd = [];
        foreach (OsdId osd in _countsByOsd.Keys.Union(deepErrorsByOsd.Keys).Order())
        {
            int shallowErrors = _countsByOsd.GetValueOrDefault(osd).Shallow;
            int deepErrors = deepErrorsByOsd.GetValueOrDefault(osd);
            if (shallowErrors + deepErrors > 0)
            {
                Guid store = pg.Map.GetOsd(osd)?.Uuid ?? Guid.Empty;
                byOsd.Add(new OsdScrubErrors(osd, store, shallowErrors, deepErrors));
            }
        }

        return [.. byOsd];
    }

    /// <summary>Replaces the findings. They are stored only if there are errors now or were before.</summary>
    private void SaveFindings(ScrubFindings updated)
    {
        bool hadErrors = ErrorCount > 0;
        findings = updated;
        if (hadErrors || ErrorCount > 0)
        {
            var transaction = new StoreTransaction();
            PgStorage.AddScrubFindings(transaction, updated);
            pg.Save(transaction);
        }
    }

    private void SendToReplicas(ScrubFindings current)
    {
        foreach (PeerId osd in pg.Replicas)
        {
            pg.Send(osd, new ScrubReport(current) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }

    /// <param name="Shallow">The errors that any scrub finds.</param>
    /// <param name="Deep">The errors that only a deep scrub finds.</param>
    private readonly record struct ErrorCounts(int Shallow, int Deep);
}
