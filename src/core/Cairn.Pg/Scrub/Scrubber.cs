using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Reservations;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Compares the replicas of a clean PG, one chunk of objects at a time. It compares metadata, and in a deep scrub all
/// data. A write to the current chunk preempts it, and it is scrubbed again in smaller chunks. Writes are only blocked
/// after several preemptions. A new interval cancels the scrub, which is then due again. The OSD's scrub reserver
/// limits how many of its PGs scrub concurrently. <see cref="ScrubErrorTracker"/> keeps what the scrubs find.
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

    private readonly ScrubErrorTracker _errors = new(pg, locks, missingLocator, findings);

    /// <summary>
    /// The administrator's command. It is kept until the scrub completes, because a new interval may interrupt it.
    /// </summary>
    private ScrubCommand? _requested;

    /// <summary>The object up to which the current scrub has read all clones.</summary>
    private ObjectId? _clonesReadTo;

    /// <summary>The copies with a clone that could not be read, or that does not fit the other shards.</summary>
    private readonly Dictionary<(PeerId Osd, ObjectId Object), ScrubErrors> _badClones = [];

    private ScrubCommand? _running;
    private ScrubChunk? _chunk;

    /// <summary>How many times in a row writes have preempted the chunk at the current position.</summary>
    private int _preemptions;
    private ulong _chunkSequence;

    /// <summary>The serial number of the last input in which scrub maps were requested for a new chunk.</summary>
    private ulong _inputOfLastRequest;

    /// <summary>Whether the OSD's scrub reserver has a request from this PG, either waiting or granted.</summary>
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
    public bool IsRepairing => _running is { Repair: true } || _errors.HasPendingRepairs;

    /// <inheritdoc cref="ScrubErrorTracker.ErrorCount"/>
    public int ErrorCount => _errors.ErrorCount;

    /// <inheritdoc cref="ScrubErrorTracker.ErrorsByOsd"/>
    public IEnumerable<KeyValuePair<OsdId, int>> ErrorsByOsd => _errors.ErrorsByOsd;

    /// <inheritdoc cref="ScrubErrorTracker.Inconsistencies"/>
    public IReadOnlyList<InconsistentObject> Inconsistencies => _errors.Inconsistencies;

    /// <inheritdoc cref="ScrubErrorTracker.UnrepairableCount"/>
    public int UnrepairableCount => _errors.UnrepairableCount;

    /// <inheritdoc cref="ScrubErrorTracker.OnStripeLost"/>
    public void OnStripeLost(ObjectId id, Eversion version) => _errors.OnStripeLost(id, version);

    /// <inheritdoc cref="ScrubErrorTracker.OnRepairFailed"/>
    public void OnRepairFailed(ObjectId id) => _errors.OnRepairFailed(id);

    /// <inheritdoc cref="ScrubErrorTracker.OnWrite"/>
    public void OnWrite(ObjectId id) => _errors.OnWrite(id);

    /// <summary>
    /// Whether a write to the object must wait. It must if it is in the current chunk and writes have preempted that
    /// too often. Until then, this call marks the chunk as preempted and lets the write proceed.
    /// </summary>
    public bool BlocksWrite(ObjectId id)
    {
        if (_chunk is null || _chunk.IsClonePass || !_chunk.Contains(id))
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
        // The writes that wait for the chunk need not be resumed, because they start over in the new interval.
        _chunk = null;
        _running = null;
        _buildingSequence = null;
        _errors.EndInterval();
        ReleaseReservation();
    }

    /// <summary>Called when this PG gets a scrub reservation. Releases it if there is nothing left to do.</summary>
    public void OnReserved()
    {
        if (!_isReserving)
        {
            return;
        }

        _isReserved = true;
        StartIfDue();
        if (!IsScrubbing)
        {
            ReleaseReservation();
        }
    }

    /// <summary>Called when the PG becomes clean. Discards the errors that are repaired or no longer matter.</summary>
    public void OnClean()
    {
        _errors.CompleteRepairs();
        _errors.DiscardObsoleteErrors();
    }

    /// <inheritdoc cref="ScrubErrorTracker.ShareFindings"/>
    public void ShareFindings() => _errors.ShareFindings();

    public void OnCommand(AdminCommand command)
    {
        if (command is ScrubCommand scrub && !IsDuplicate(scrub))
        {
            _requested = scrub with { Deep = scrub.Deep || scrub.Repair };
            StartIfDue();
        }
    }

    /// <summary>
    /// Whether a pending scrub, or one that has completed since the first request, satisfies a command.
    /// </summary>
    private bool IsDuplicate(ScrubCommand scrub)
    {
        if (scrub.FirstRequestedUnixMs <= 0)
        {
            return false;
        }

        if (_requested is not null && Includes(_requested, scrub))
        {
            return true;
        }

        long lastScrubUnixMs = scrub.Deep ? pg.History.LastDeepScrubUnixMs : pg.History.LastScrubUnixMs;
        return lastScrubUnixMs >= scrub.FirstRequestedUnixMs;
    }

    /// <summary>Whether a pending command does everything that another one asks for.</summary>
    private static bool Includes(ScrubCommand pending, ScrubCommand other)
    {
        bool lacksDeep = other.Deep && !pending.Deep;
        bool lacksRepair = other.Repair && !pending.Repair;
        return !lacksDeep && !lacksRepair;
    }

    public void OnTick()
    {
        // The request for a scrub map, or the reply, may have been lost.
        if (_chunk is { IsRequested: true } && pg.NowMs - _chunk.RequestedAtMs >= pg.Options.ResendMs)
        {
            RequestScrubMaps(_chunk);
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

    /// <summary>Handles a scrub message. Those that are stale or duplicates are ignored.</summary>
    public void OnMessage(PeerId from, PgMessage message)
    {
        switch (message)
        {
            case ScrubRequest request:
                OnScrubRequest(from, request);
                break;
            case ScrubReport report:
                OnScrubReport(from, report);
                break;
            case ScrubMap map:
                OnScrubMap(from, map);
                break;
            default:
                break;
        }
    }

    private bool IsFromPrimary(PeerId from) => pg.State is ReplicaActive && from == pg.Interval.Primary;

    private void OnScrubReport(PeerId from, ScrubReport report)
    {
        if (IsFromPrimary(from))
        {
            _errors.AdoptFindings(report.Findings);
        }
    }

    private void OnScrubMap(PeerId from, ScrubMap map)
    {
        if (_chunk is { IsRequested: true } && _chunk.Sequence == map.Sequence)
        {
            OnScrubMapReceived(_chunk, from, map.Entries);
        }
    }

    /// <summary>Builds this replica's scrub map of a chunk, and sends it to the primary.</summary>
    private void OnScrubRequest(PeerId from, ScrubRequest request)
    {
        if (!IsFromPrimary(from) || request.Sequence == _buildingSequence)
        {
            return;
        }

        _buildingSequence = request.Sequence;
        ScrubMapBuilder.Build(pg, request, entries =>
        {
            _buildingSequence = null;
            pg.Send(from, new ScrubMap(request.Sequence, entries) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        });
    }

    /// <summary>
    /// Starts a requested or scheduled scrub, if the PG is clean. Without a reservation, it only asks for one, and is
    /// called again when that is granted.
    /// </summary>
    private void StartIfDue()
    {
        if (IsScrubbing || !pg.IsActive || !pg.IsClean)
        {
            return;
        }

        bool wasNeverScrubbed = pg.History.LastScrubUnixMs == 0;
        if (_requested is null && wasNeverScrubbed)
        {
            // A new PG has nothing to compare, so its scrub intervals start now.
            pg.History = pg.History with { LastScrubUnixMs = pg.Now.UnixMs, LastDeepScrubUnixMs = pg.Now.UnixMs };
            return;
        }

        ScrubCommand? next = _requested ?? GetScheduledScrub();
        if (next is null)
        {
            return;
        }

        if (!_isReserved)
        {
            Reserve();
            return;
        }

        Start(next);
    }

    private void Start(ScrubCommand scrub)
    {
        _running = scrub;
        _errors.BeginScrub();
        _preemptions = 0;
        _clonesReadTo = null;
        _badClones.Clear();
        pg.MarkStatsDirty();
        StartChunk(after: null);
    }

    /// <summary>Returns the scrub that is due without an administrator's command, or null if none is.</summary>
    private ScrubCommand? GetScheduledScrub()
    {
        if (NeedsScrubToLocateErrors())
        {
            return new ScrubCommand(Deep: true, Repair: false);
        }

        DueScrub due = GetDueScrub(pg.History);
        if (due == DueScrub.None)
        {
            return null;
        }

        return new ScrubCommand(Deep: due == DueScrub.Deep, Repair: false);
    }

    /// <summary>
    /// Whether a scrub is needed to find out which OSDs have the errors that another primary found. Their disks may
    /// have been replaced since.
    /// </summary>
    private bool NeedsScrubToLocateErrors()
    {
        if (!_errors.HasUntracedErrors)
        {
            return false;
        }

        // For a PG that was never scrubbed, a deep scrub is due unless the flags or the time of day forbid one.
        var neverScrubbed = new PgHistory();
        return GetDueScrub(neverScrubbed) == DueScrub.Deep;
    }

    private DueScrub GetDueScrub(PgHistory history) =>
        ScrubSchedule.GetDueScrub(pg.Id, history, pg.Map.Flags, pg.Pool, pg.Options.ScrubTimeOptions, pg.Now.UnixMs);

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
            _isReserving = false;
            _isReserved = false;
            pg.Effects.Add(new ReleaseReservation(ReservationKind.Scrub));
        }
    }

    /// <summary>
    /// Chooses the next chunk. In a deep scrub, objects whose clones have not been read yet first get a pass that reads
    /// only those.
    /// </summary>
    private void StartChunk(ObjectId? after)
    {
        int maxObjects = Math.Max(1, MaxChunkObjects >> _preemptions);
        var objects = pg.Catalog.ListObjects(pg.Id, after, maxObjects);
        int count = IsDeep ? CountObjectsWithinLimit(objects) : objects.Count;

        bool isClonePass = IsDeep && objects.Take(count).Any(o => HasUnreadClones(o.Id, o.Stat));
        bool reachesEndOfPg = count == objects.Count && count < maxObjects;
        ObjectId? upTo = reachesEndOfPg && !isClonePass ? null : objects[count - 1].Id;

        _chunkSequence++;
        _chunk = new ScrubChunk(_chunkSequence, after, upTo, pg.Log.Head) { IsClonePass = isClonePass };
        RequestScrubMapsIfReady();
    }

    private bool HasUnreadClones(ObjectId id, ObjectStat stat)
    {
        if (stat.OlderClone == 0)
        {
            return false;
        }

        return _clonesReadTo is null || id.CompareTo(_clonesReadTo) > 0;
    }

    /// <summary>Returns how many of the objects fit in a deep scrub's chunk. The first one always does.</summary>
    private int CountObjectsWithinLimit(IReadOnlyList<(ObjectId Id, ObjectStat Stat)> objects)
    {
        ulong maxBytes = MaxChunkBytes >> _preemptions;
        ulong bytes = 0;
        for (int i = 0; i < objects.Count; i++)
        {
            bytes += objects[i].Stat.Size;
            if (bytes > maxBytes && i > 0)
            {
                return i;
            }
        }

        return objects.Count;
    }

    /// <summary>
    /// Asks the replicas for their scrub maps (summaries of their objects) of the current chunk, and starts building
    /// the primary's own. This happens once for each chunk, as soon as all earlier writes are committed.
    /// </summary>
    private void RequestScrubMapsIfReady()
    {
        ScrubChunk? chunk = _chunk;
        if (chunk is null || chunk.IsRequested)
        {
            return;
        }

        // The scrub maps are comparable only if every replica has the writes that began before the chunk was chosen.
        bool isSettled = writeReplicator.InFlightCount == 0 || writeReplicator.Committed >= chunk.Head;
        if (!isSettled)
        {
            return;
        }

        // An input is one event that the PG handles. Its writes become readable only in the next input, and it may
        // request only one chunk. Waking at the current time causes another input immediately.
        if (MustWaitForNextInput())
        {
            pg.WakeAt(pg.NowMs);
            return;
        }

        _inputOfLastRequest = pg.InputSerial;
        chunk.IsRequested = true;
        RequestScrubMaps(chunk);
        ScrubMapBuilder.Build(pg, CreateRequest(chunk), entries => OnScrubMapReceived(chunk, pg.Whoami, entries));
    }

    /// <summary>
    /// Whether the chunk must wait for the next input (an event that the PG handles). It must if the catalog does not
    /// show the latest write yet. It also must if this input has already started a chunk, or else a PG without replicas
    /// would be scrubbed entirely in one input.
    /// </summary>
    private bool MustWaitForNextInput()
    {
        bool hasWrittenInThisInput = writeReplicator.LastWriteInput == pg.InputSerial;
        bool hasRequestedInThisInput = _inputOfLastRequest == pg.InputSerial;
        return hasWrittenInThisInput || hasRequestedInThisInput;
    }

    /// <summary>Asks the replicas that have not sent their scrub map of the chunk yet.</summary>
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

    /// <summary>
    /// Records one OSD's scrub map of a chunk, and completes the chunk once the primary and all replicas have provided
    /// theirs.
    /// </summary>
    private void OnScrubMapReceived(ScrubChunk chunk, PeerId from, IReadOnlyList<ScrubEntry> entries)
    {
        bool isCurrentChunk = _chunk == chunk;
        if (!isCurrentChunk)
        {
            return;
        }

        // A deep scrub may first read snapshot clones in a separate pass (the clone pass). Objects whose clones failed
        // in that pass are marked here.
        chunk.Maps = chunk.Maps.SetItem(from, MarkBadClones(from, entries));
        bool hasAllMaps = chunk.Maps.Count >= pg.Replicas.Length + 1;
        if (!hasAllMaps)
        {
            return;
        }

        if (chunk.IsClonePass)
        {
            CompleteClonePass(chunk);
        }
        else
        {
            CompleteChunk(chunk);
        }
    }

    /// <summary>Returns an OSD's entries, with those marked that a clone pass found to be bad.</summary>
    private IReadOnlyList<ScrubEntry> MarkBadClones(PeerId osd, IReadOnlyList<ScrubEntry> entries)
    {
        if (_badClones.Count == 0)
        {
            return entries;
        }

        List<ScrubEntry> marked = [];
        foreach (ScrubEntry entry in entries)
        {
            ScrubErrors errors = _badClones.GetValueOrDefault((osd, entry.Object));
            bool isUnreadable = entry.ReadFailed || errors.HasFlag(ScrubErrors.ReadError);
            bool hasWrongClone = errors.HasFlag(ScrubErrors.DataMismatch);
            marked.Add(entry with { ReadFailed = isUnreadable, HasWrongClone = hasWrongClone });
        }

        return marked;
    }

    /// <summary>
    /// Remembers which copies have bad clones, and starts the pass over the heads of the same objects.
    /// </summary>
    private void CompleteClonePass(ScrubChunk chunk)
    {
        foreach ((PeerId osd, IReadOnlyList<ScrubEntry> entries) in chunk.Maps)
        {
            foreach (ScrubEntry unreadable in entries.Where(static entry => entry.ReadFailed))
            {
                AddCloneError(osd, unreadable.Object, ScrubErrors.ReadError);
            }
        }

        if (!pg.Backend.HasWholeCopies)
        {
            RecordMismatchedShards(chunk);
        }

        _clonesReadTo = chunk.UpTo;
        StartChunk(chunk.After);
    }

    /// <summary>An object can be in several clone passes, and a later one may fail to compare its shards.</summary>
    private void AddCloneError(PeerId osd, ObjectId id, ScrubErrors error) =>
        _badClones[(osd, id)] = _badClones.GetValueOrDefault((osd, id)) | error;

    /// <summary>Remembers the shards whose clones do not fit those of the other shards.</summary>
    private void RecordMismatchedShards(ScrubChunk chunk)
    {
        // Shards of an object that was written meanwhile differ in their versions, and are not compared.
        var inconsistencies = ScrubMapComparer.Compare(pg.Backend, chunk.Maps, isRemoved: static _ => false);
        foreach (InconsistentObject item in inconsistencies)
        {
            foreach ((PeerId osd, ScrubErrors errors) in item.ErrorsByOsd)
            {
                if (errors == ScrubErrors.DataMismatch)
                {
                    AddCloneError(osd, item.Object, ScrubErrors.DataMismatch);
                }
            }
        }
    }

    /// <summary>
    /// Compares the scrub maps of a chunk and moves on, or scrubs the chunk again if it was written. Then resumes the
    /// writes that have waited for it.
    /// </summary>
    private void CompleteChunk(ScrubChunk chunk)
    {
        // After a write, the maps may show different versions, so they cannot be compared. StartChunk halves the size
        // of the chunk for each such interruption (preemption).
        if (WasWritten(chunk))
        {
            _chunk = null;
            _preemptions = Math.Min(_preemptions + 1, MaxPreemptions);
            StartChunk(chunk.After);
        }
        else
        {
            _errors.Record(ScrubMapComparer.Compare(pg.Backend, chunk.Maps, IsRemoved));
            _chunk = null;
            _preemptions = 0;
            ContinueAfter(chunk);
        }

        // After the last chunk, ContinueAfter ends the scrub and starts the repairs. The waiting writes resume only
        // now, so that they cannot change a damaged object before that.
        foreach (ObjectId id in chunk.BlockedObjects)
        {
            locks.RetryWaiting(id);
        }
    }

    private bool WasWritten(ScrubChunk chunk)
    {
        if (chunk.IsPreempted)
        {
            return true;
        }

        // A write that was still reading when the chunk was chosen has not marked it as preempted, but it is in the
        // log.
        return pg.Log.GetEntriesAfter(chunk.Head).Exists(entry => entry.ChangesObject && chunk.Contains(entry.Object));
    }

    private bool IsRemoved(ObjectId id) => pg.Log.TryFindLatestChange(id, out LogEntry? entry) && entry.IsDelete;

    private void ContinueAfter(ScrubChunk chunk)
    {
        if (chunk.UpTo is null)
        {
            Finish();
        }
        else
        {
            StartChunk(after: chunk.UpTo);
        }
    }

    /// <summary>Ends the running scrub after its last chunk, stores its findings, and starts any repairs.</summary>
    private void Finish()
    {
        Invariant.Require(_running is not null, "only a running scrub can finish");
        ScrubCommand finished = _running;
        _running = null;

        // The request is cleared, unless a newer command has replaced it during the scrub and has yet to run.
        if (ReferenceEquals(_requested, finished))
        {
            _requested = null;
        }

        // Repairs that have to copy objects are carried out by ordinary recovery, which ReevaluateRecovery starts.
        ReleaseReservation();
        _errors.CompleteScrub(finished);
        pg.ReevaluateRecovery();

        // If the PG is still clean, the repairs did not have to copy any object.
        if (pg.IsClean)
        {
            _errors.CompleteRepairs();
        }
    }
}
