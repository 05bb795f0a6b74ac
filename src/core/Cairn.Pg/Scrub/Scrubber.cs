using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Reservations;
using Cairn.Pg.Storage;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Compares the replicas of a clean PG, one chunk of objects at a time. It compares metadata, and in a deep scrub all
/// data. A write to the current chunk preempts it, and it is scrubbed again in smaller chunks. Writes are only blocked
/// after several preemptions. A new interval cancels the scrub, which is then due again. The OSD's scrub reserver
/// limits how many of its PGs scrub concurrently.
/// </summary>
/// <param name="findings">The stored findings of earlier scrubs.</param>
/// <remarks>
/// Source: Ceph documentation, "Scrub"; <c>osd_scrub_chunk_max</c> 25, <c>osd_scrub_max_preemptions</c> 5.
/// </remarks>
internal sealed class Scrubber(
    PgContext pg,
    ObjectLockTable locks,
    WriteReplicator writeReplicator,
    MissingLocator missingLocator,
    ScrubFindings findings
)
{
    private const int MaxChunkObjects = 25;

    /// <summary>How many times writes may preempt a chunk. The chunk size is halved each time.</summary>
    private const int MaxPreemptions = 5;

    /// <summary>
    /// The maximum data in a deep scrub's chunk, unless a single object is larger. A write causes the entire chunk to
    /// be read again, at a rate that leaves most of the disk to clients.
    /// </summary>
    private const ulong MaxChunkBytes = 16 << 20;

    /// <summary>The maximum number of objects that are listed individually. Further ones are only counted.</summary>
    private const int MaxReported = 1000;

    private readonly List<InconsistentObject> _inconsistencies = [];

    /// <summary>
    /// The inconsistent objects that have not been written since. The log may not reach back far enough to determine
    /// that.
    /// </summary>
    private readonly HashSet<ObjectId> _unwritten = [];

    /// <summary>
    /// The objects being repaired. They count as errors until the repair completes, because a new interval cancels it.
    /// </summary>
    private InconsistentObject[] _repairing = [];

    /// <summary>
    /// The administrator's command. It is kept until the scrub completes, because a new interval may interrupt it.
    /// </summary>
    private ScrubCommand? _requested;

    /// <summary>The object up to which the current scrub has read all clones.</summary>
    private ObjectId? _clonesReadTo;

    /// <summary>The copies with a clone that could not be read, or that does not fit the other shards.</summary>
    private readonly HashSet<(PeerId Osd, ObjectId Object)> _badClones = [];

    private ScrubCommand? _running;
    private ScrubChunk? _chunk;
    private int _preemptions;
    private ulong _sequence;
    private ulong _requestedInInput;
    private readonly SortedDictionary<OsdId, (int Errors, int Deep)> _errorsByOsd = [];
    private bool _isReserving;
    private bool _isReserved;

    /// <summary>
    /// The chunk that this replica is reading. A repeated request must not start a second read, or the scrub would
    /// never finish.
    /// </summary>
    private ulong? _buildingSequence;

    public bool IsScrubbing => _running is not null;

    public bool IsDeep => _running is { Deep: true };

    /// <summary>Whether a repair is looking for errors, or is waiting for recovery to replace the bad copies.</summary>
    public bool IsRepairing => _running is { Repair: true } || _repairing.Length > 0;

    /// <summary>The number of errors that scrubs found and that have not been repaired.</summary>
    public int ErrorCount => findings.GetErrorCount(pg.History);

    /// <summary>The number of errors per OSD, where known.</summary>
    public IEnumerable<KeyValuePair<OsdId, int>> ErrorsByOsd =>
        findings
            .ByOsd.Select(c => KeyValuePair.Create(c.Osd, findings.CountErrors(c, pg.History)))
            .Where(static c => c.Value > 0);

    /// <summary>The objects behind <see cref="ErrorCount"/> that this primary found, up to a limit.</summary>
    public IReadOnlyList<InconsistentObject> Inconsistencies { get; private set; } = [];

    /// <summary>Called when the object is written, which makes the findings about it out of date.</summary>
    public void OnWrite(ObjectId id) => _unwritten.Remove(id);

    /// <summary>
    /// Whether a write to the object must wait. It must if it is in the current chunk and writes have preempted that
    /// too often.
    /// </summary>
    public bool BlocksWrite(ObjectId id)
    {
        if (_chunk is null or { IsClonePass: true } || !_chunk.Contains(id))
        {
            return false;
        }

        if (_preemptions < MaxPreemptions)
        {
            _chunk.IsPreempted = true;
            return false;
        }

        _chunk.BlockedObjects.Add(id);
        return true;
    }

    public void EndInterval()
    {
        _chunk = null; // The writes that wait for it start over in the new interval.
        _running = null;
        _buildingSequence = null;
        _inconsistencies.Clear();
        _unwritten.Clear();
        _repairing = [];

        // A replica is not notified of which objects are repaired.
        Inconsistencies = pg.IsPrimary ? Inconsistencies : [];
        ReleaseReservation();
    }

    /// <summary>Called when this PG gets a scrub reservation. Releases it if there is nothing left to do.</summary>
    public void OnReserved()
    {
        if (_isReserving)
        {
            _isReserved = true;
            StartIfDue();
            if (!IsScrubbing)
            {
                ReleaseReservation();
            }
        }
    }

    /// <summary>
    /// Discards errors on replicas that no longer matter: strays, and those that were rebuilt on a new disk.
    /// </summary>
    public void OnClean()
    {
        CompleteRepairs();
        ScrubFindings left = findings.WithoutObsoleteErrors(c =>
            !pg.Interval.UpOsds.Concat(pg.Interval.ActingOsds).Contains(c.Osd) || pg.Map.GetOsd(c.Osd)?.Uuid != c.Store
        );
        if (!left.HasSameCounts(findings))
        {
            Inconsistencies =
            [
                .. Inconsistencies.Where(i => i.ErrorsByOsd.Keys.Any(o => left.ByOsd.Any(c => c.Osd == o.Osd))),
            ];
            SaveFindings(left);
            SendScrubErrors(left);
        }
    }

    public void ShareFindings()
    {
        if (ErrorCount > 0)
        {
            SendScrubErrors(findings);
        }
    }

    public void OnCommand(AdminCommand command)
    {
        if (command is ScrubCommand scrub && !IsDuplicate(scrub))
        {
            _requested = scrub with { Deep = scrub.Deep || scrub.Repair };
            StartIfDue();
        }
    }

    private bool IsDuplicate(ScrubCommand scrub) =>
        scrub.FirstRequestedUnixMs > 0
        && (
            (_requested is { } pending && (pending.Deep || !scrub.Deep) && (pending.Repair || !scrub.Repair))
            || (scrub.Deep ? pg.History.LastDeepScrubUnixMs : pg.History.LastScrubUnixMs) >= scrub.FirstRequestedUnixMs
        );

    public void OnTick()
    {
        if (_chunk is { IsRequested: true } chunk && pg.NowMs - chunk.RequestedAtMs >= pg.Options.ResendMs)
        {
            RequestScrubMaps(chunk); // A reply may have been lost.
        }

        StartIfDue();
        RequestScrubMapsIfReady();
    }

    /// <summary>Called when writes have been committed on all replicas.</summary>
    public void OnCommitted()
    {
        if (_chunk is { IsRequested: false })
        {
            RequestScrubMapsIfReady();
        }
    }

    public void OnMessage(PeerId from, PgMessage message)
    {
        switch (message)
        {
            case ScrubRequest request
                when pg.State is ReplicaActive && from == pg.Interval.Primary && request.Sequence != _buildingSequence:
                SendScrubMap(from, request);
                break;
            case ScrubReport report
                when pg.State is ReplicaActive
                    && from == pg.Interval.Primary
                    && !report.Findings.HasSameCounts(findings):
                SaveFindings(report.Findings);
                break;
            case ScrubMap map when _chunk is { IsRequested: true } chunk && chunk.Sequence == map.Sequence:
                OnScrubMapReceived(chunk, from, map.Entries);
                break;
            default:
                break; // The message is stale or a duplicate.
        }
    }

    private void SendScrubMap(PeerId primary, ScrubRequest request)
    {
        _buildingSequence = request.Sequence;
        ScrubMapBuilder.Build(pg, request, entries =>
        {
            _buildingSequence = null;
            pg.Send(primary, new ScrubMap(request.Sequence, entries) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        });
    }

    private void StartIfDue()
    {
        if (IsScrubbing || !pg.IsActive || !pg.IsClean)
        {
            return;
        }

        if (_requested is null && pg.History.LastScrubUnixMs == 0)
        {
            // A new PG has nothing to compare, so its scrub intervals start now.
            pg.History = pg.History with { LastScrubUnixMs = pg.Now.UnixMs, LastDeepScrubUnixMs = pg.Now.UnixMs };
            return;
        }

        bool? due = NeedsScrubToLocateErrors() ? true : IsDeepDue(pg.History);
        ScrubCommand? next = _requested ?? (due is { } deep ? new ScrubCommand(deep, Repair: false) : null);
        if (next is null)
        {
            return;
        }

        if (!_isReserved)
        {
            Reserve();
            return;
        }

        _running = next;
        _errorsByOsd.Clear();
        _inconsistencies.Clear();
        _unwritten.Clear();
        _preemptions = 0;
        _clonesReadTo = null;
        _badClones.Clear();
        pg.MarkStatsDirty();
        StartChunk(after: null);
    }

    /// <summary>
    /// Whether a scrub is needed to find out which OSDs have the errors that another primary found. Their disks may
    /// have been replaced since.
    /// </summary>
    private bool NeedsScrubToLocateErrors() =>
        ErrorCount > ErrorsByOsd.Sum(static c => c.Value) && IsDeepDue(new PgHistory()) == true;

    private bool? IsDeepDue(PgHistory history) =>
        ScrubSchedule.IsDeepDue(pg.Id, history, pg.Map.Flags, pg.Pool, pg.Options.ScrubTimeOptions, pg.Now.UnixMs);

    private void Reserve()
    {
        if (!_isReserving)
        {
            _isReserving = true;
            int priority = _requested is null ? ReservationPriority.ScheduledScrub : ReservationPriority.RequestedScrub;
            pg.Effects.Add(new RequestReservation(ReservationKind.Scrub, priority));
        }
    }

    private void ReleaseReservation()
    {
        if (_isReserving)
        {
            _isReserving = _isReserved = false;
            pg.Effects.Add(new ReleaseReservation(ReservationKind.Scrub));
        }
    }

    private void StartChunk(ObjectId? after)
    {
        int max = Math.Max(1, MaxChunkObjects >> _preemptions);
        var objects = pg.Catalog.ListObjects(pg.Id, after, max);
        int count = IsDeep ? CountObjectsWithinLimit(objects) : objects.Count;
        ObjectId? upTo = count == objects.Count && count < max ? null : objects[count - 1].Id;
        bool hasClones =
            IsDeep
            && objects
                .Take(count)
                .Any(o => o.Stat.OlderClone != 0 && (_clonesReadTo is null || o.Id.CompareTo(_clonesReadTo) > 0));
        _chunk = new ScrubChunk(++_sequence, after, hasClones ? objects[count - 1].Id : upTo, pg.Log.Head)
        {
            IsClonePass = hasClones,
        };
        RequestScrubMapsIfReady();
    }

    private int CountObjectsWithinLimit(IReadOnlyList<(ObjectId Id, ObjectStat Stat)> objects)
    {
        ulong bytes = 0;
        int count = 0;
        while (
            count < objects.Count
            && ((bytes += objects[count].Stat.Size) <= MaxChunkBytes >> _preemptions || count == 0)
        )
        {
            count++;
        }

        return count;
    }

    private void RequestScrubMapsIfReady()
    {
        // Writes that began before the chunk was chosen must be on every replica, and in every catalog.
        bool isSettled =
            writeReplicator.InFlightCount == 0 || (_chunk is not null && writeReplicator.Committed >= _chunk.Head);
        if (_chunk is not { IsRequested: false } chunk || !isSettled)
        {
            return;
        }

        // A write of this input is not visible in the catalog yet. Also, with no replica to wait for, a single input
        // would scrub the entire PG.
        if (writeReplicator.LastWriteInput == pg.InputSerial || _requestedInInput == pg.InputSerial)
        {
            pg.WakeAt(pg.NowMs);
            return;
        }

        _requestedInInput = pg.InputSerial;
        chunk.IsRequested = true;
        RequestScrubMaps(chunk);
        ScrubMapBuilder.Build(pg, CreateRequest(chunk), entries => OnScrubMapReceived(chunk, pg.Whoami, entries));
    }

    private void RequestScrubMaps(ScrubChunk chunk)
    {
        chunk.RequestedAtMs = pg.NowMs;
        foreach (PeerId osd in pg.Replicas)
        {
            if (!chunk.Maps.ContainsKey(osd))
            {
                pg.Send(osd, CreateRequest(chunk));
            }
        }
    }

    private ScrubRequest CreateRequest(ScrubChunk chunk) =>
        new(chunk.Sequence, chunk.After, chunk.UpTo, IsDeep)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            ClonesOnly = chunk.IsClonePass,
        };

    private void OnScrubMapReceived(ScrubChunk chunk, PeerId from, IReadOnlyList<ScrubEntry> entries)
    {
        if (_chunk != chunk)
        {
            return;
        }

        chunk.Maps = chunk.Maps.SetItem(
            from,
            _badClones.Count == 0
                ? entries
                :
                [
                    .. entries.Select(e =>
                        e with
                        {
                            ReadFailed = e.ReadFailed || _badClones.Contains((from, e.Object)),
                        }
                    ),
                ]
        );
        if (chunk.Maps.Count < pg.Replicas.Length + 1)
        {
            return;
        }

        if (chunk.IsClonePass)
        {
            foreach ((PeerId osd, IReadOnlyList<ScrubEntry> found) in chunk.Maps)
            {
                _badClones.UnionWith(found.Where(static e => e.ReadFailed).Select(e => (osd, e.Object)));
            }

            // Shards of an object that was written meanwhile differ in their versions, and are not compared.
            _badClones.UnionWith(
                from found in pg.Backend.HasWholeCopies
                    ? []
                    : ScrubMapComparer.Compare(pg.Backend, chunk.Maps, static _ => false)
                from copy in found.ErrorsByOsd
                where copy.Value == ScrubErrors.DataMismatch
                select (copy.Key, found.Object)
            );
            _clonesReadTo = chunk.UpTo;
            StartChunk(chunk.After);
            return;
        }

        // If a write preempted the chunk, the maps may show different versions. That includes a write that was still
        // reading when the chunk was chosen.
        bool wasWritten =
            chunk.IsPreempted
            || pg.Log.GetEntriesAfter(chunk.Head).Exists(e => e.ChangesObject && chunk.Contains(e.Object));
        if (!wasWritten)
        {
            RecordInconsistencies(ScrubMapComparer.Compare(pg.Backend, chunk.Maps, IsRemoved));
        }

        _chunk = null;
        _preemptions = !wasWritten ? 0 : Math.Min(_preemptions + 1, MaxPreemptions);
        if (wasWritten)
        {
            StartChunk(chunk.After);
        }
        else if (chunk.UpTo is { } last)
        {
            StartChunk(last);
        }
        else
        {
            Finish(); // Finish before the waiting writes resume, so that they cannot change what needs repair.
        }

        foreach (ObjectId id in chunk.BlockedObjects)
        {
            locks.RetryWaiting(id);
        }
    }

    private void RecordInconsistencies(IReadOnlyList<InconsistentObject> found)
    {
        foreach (InconsistentObject item in found)
        {
            if (
                pg.Missing.Contains(item.Object)
                || pg.Replicas.Any(o => pg.Peers[o].Missing is { } missing && missing.Contains(item.Object))
            )
            {
                continue; // The object is known to be missing, and will be recovered.
            }

            AdjustErrorCounts(item, 1);
            pg.LogEvent(PgEventLevel.Error, $"scrub: {item}");
            if (_inconsistencies.Count < MaxReported)
            {
                _inconsistencies.Add(item);
                _unwritten.Add(item.Object);
            }
        }
    }

    private void AdjustErrorCounts(InconsistentObject item, int sign)
    {
        foreach ((OsdId osd, _) in item.ErrorsByOsd.Keys)
        {
            (int errors, int deep) = _errorsByOsd.GetValueOrDefault(osd);
            _errorsByOsd[osd] = item.IsDeepOnly ? (errors, deep + sign) : (errors + sign, deep);
        }
    }

    private bool IsRemoved(ObjectId id) => pg.Log.TryFindLatestChange(id, out LogEntry? entry) && entry.IsDelete;

    private void Finish()
    {
        ScrubCommand done = _running!;
        _running = null;
        _requested = ReferenceEquals(_requested, done) ? null : _requested;
        ReleaseReservation();
        int count = CountErrors();
        _repairing = done.Repair
            ?
            [
                .. _inconsistencies.Where(f =>
                    ScrubRepairer.TryStartRepair(
                        pg,
                        locks,
                        missingLocator,
                        f,
                        isWritten: !_unwritten.Contains(f.Object)
                    )
                ),
            ]
            : [];
        int repaired = _repairing.Sum(static r => r.ErrorsByOsd.Count);
        long now = pg.Now.UnixMs;
        Inconsistencies =
        [
            .. _inconsistencies
                .Concat(done.Deep ? [] : Inconsistencies.Where(static i => i.IsDeepOnly))
                .Take(MaxReported),
        ];
        pg.History = pg.History with
        {
            LastScrubUnixMs = now,
            LastDeepScrubUnixMs = done.Deep ? now : pg.History.LastDeepScrubUnixMs,
        };
        SaveFindings(BuildFindings(done.Deep, now));
        pg.ShareHistory();
        pg.MarkStatsDirty();
        pg.LogEvent(
            count > 0 ? PgEventLevel.Error : PgEventLevel.Info,
            $"{(done.Deep ? "deep scrub" : "scrub")} found {count} error(s){(done.Repair ? $", repairing {repaired}" : "")}"
        );
        pg.ReevaluateRecovery();
        if (pg.IsClean)
        {
            CompleteRepairs(); // No object had to be copied.
        }
    }

    /// <summary>Removes the repaired objects from the findings, now that every replica is complete.</summary>
    private void CompleteRepairs()
    {
        if (_repairing.Length == 0)
        {
            return;
        }

        Array.ForEach(_repairing, item => AdjustErrorCounts(item, -1));
        Inconsistencies = [.. Inconsistencies.Except(_repairing)];
        _repairing = [];
        SaveFindings(BuildFindings(isDeep: true, findings.ScrubUnixMs));
        SendScrubErrors(findings);
        pg.MarkStatsDirty();
    }

    private void SendScrubErrors(ScrubFindings found)
    {
        foreach (PeerId osd in pg.Replicas)
        {
            pg.Send(osd, new ScrubReport(found) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }

    private int CountErrors() => _errorsByOsd.Values.Sum(static b => b.Errors + b.Deep);

    private ScrubFindings BuildFindings(bool isDeep, long nowUnixMs)
    {
        // Errors that only a deep scrub can find are kept until the next deep scrub.
        Dictionary<OsdId, int> deepBefore = isDeep
            ? []
            : findings.ByOsd.ToDictionary(static c => c.Osd, static c => c.DeepErrors);
        OsdScrubErrors GetOsdErrors(OsdId osd)
        {
            (int errors, int deep) = _errorsByOsd.GetValueOrDefault(osd);
            return new OsdScrubErrors(
                osd,
                pg.Map.GetOsd(osd)?.Uuid ?? default,
                errors,
                isDeep ? deep : deepBefore.GetValueOrDefault(osd)
            );
        }

        ImmutableArray<OsdScrubErrors> byOsd =
        [
            .. _errorsByOsd
                .Keys.Union(deepBefore.Keys)
                .Order()
                .Select(GetOsdErrors)
                .Where(static c => c.Errors + c.DeepErrors > 0),
        ];
        int errors = _errorsByOsd.Values.Sum(static b => b.Errors);
        return isDeep
            ? new ScrubFindings(nowUnixMs, errors, nowUnixMs, _errorsByOsd.Values.Sum(static b => b.Deep))
            {
                ByOsd = byOsd,
            }
            : findings with
            {
                ScrubUnixMs = nowUnixMs,
                Errors = errors,
                ByOsd = byOsd,
            };
    }

    private void SaveFindings(ScrubFindings found)
    {
        bool hadErrors = ErrorCount > 0;
        findings = found;
        if (hadErrors || ErrorCount > 0)
        {
            var transaction = new StoreTransaction();
            PgStorage.AddScrubFindings(transaction, found);
            pg.Save(transaction);
        }
    }
}
