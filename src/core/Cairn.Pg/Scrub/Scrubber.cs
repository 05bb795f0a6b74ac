using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Gates;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Reservations;
using Cairn.Pg.Storage;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Compares the copies of a clean PG, one chunk of objects at a time. It compares metadata, and in a deep scrub every byte. A write to the
/// current chunk preempts it, and it is compared again in smaller chunks. Writes only wait after several preemptions. A new interval
/// cancels the scrub, which is then due again. The OSD's scrub reserver limits how many of its PGs scrub at once.
/// </summary>
/// <param name="findings">The stored findings of earlier scrubs.</param>
/// <remarks>Source: Ceph documentation, "Scrub"; <c>osd_scrub_chunk_max</c> 25, <c>osd_scrub_max_preemptions</c> 5.</remarks>
internal sealed class Scrubber(
    PgContext pg, ObjectGates gates, Replication replication, ObjectSources sources, ScrubFindings findings)
{
    private const int ChunkObjectsMax = 25;

    /// <summary>How often writes may preempt a chunk. Each time the next chunk is half as large.</summary>
    private const int PreemptionsMax = 5;

    /// <summary>
    /// Data of a deep scrub's chunk, unless one object has more: a write has all of it read again, at a rate that leaves most of the
    /// disk to clients.
    /// </summary>
    private const ulong ChunkBytesMax = 16 << 20;

    /// <summary>The most objects that are listed individually. Further ones are only counted.</summary>
    private const int ReportedMax = 1000;

    private readonly List<InconsistentObject> _found = [];

    /// <summary>The inconsistent objects that have not been written since. The log may not reach back far enough to tell.</summary>
    private readonly HashSet<ObjectId> _unwritten = [];

    /// <summary>The objects being repaired. They count as errors until that is done, because a new interval forgets the repair.</summary>
    private InconsistentObject[] _repairing = [];

    /// <summary>The admin's command. It is kept until the scrub completes, because a new interval may interrupt it.</summary>
    private ScrubCommand? _ordered;

    /// <summary>The current scrub has read the older states of all objects up to this one.</summary>
    private ObjectId? _keptReadTo;

    /// <summary>The copies with an older state that could not be read.</summary>
    private readonly HashSet<(OsdId Osd, ObjectId Object)> _badKept = [];

    private ScrubCommand? _running;
    private ScrubChunk? _chunk;
    private int _preemptions;
    private ulong _sequence;
    private ulong _askedIn;
    private readonly SortedDictionary<OsdId, (int Errors, int Deep)> _bad = [];
    private bool _isReserving;
    private bool _isReserved;

    /// <summary>
    /// The chunk that this replica reads now. Asked for it again, it must not read it once more beside that: it would never be done.
    /// </summary>
    private ulong? _answering;

    public bool IsScrubbing => _running is not null;

    public bool IsDeep => _running is { Deep: true };

    public bool IsRepairing => _running is { Repair: true };

    /// <summary>Bad copies that scrubs found and nobody repaired since.</summary>
    public int ErrorCount => findings.CountIn(pg.History);

    /// <summary>The bad copies per OSD, as far as known.</summary>
    public IEnumerable<KeyValuePair<OsdId, int>> ErrorsByOsd =>
        findings.ByOsd.Select(c => KeyValuePair.Create(c.Osd, findings.CountOf(c, pg.History))).Where(static c => c.Value > 0);

    /// <summary>The bad copies that <see cref="ErrorCount"/> counts, as far as this primary found them and they are not too many.</summary>
    public IReadOnlyList<InconsistentObject> Inconsistencies { get; private set; } = [];

    /// <summary>Called when the object is written, which makes the findings about it out of date.</summary>
    public void OnWrite(ObjectId id) => _unwritten.Remove(id);

    /// <summary>
    /// Whether a write to the object must wait. It must if it is in the current chunk and writes have preempted that too often.
    /// </summary>
    public bool Blocks(ObjectId id)
    {
        if (_chunk is null or { IsOfKept: true } || !_chunk.Contains(id))
        {
            return false;
        }

        if (_preemptions < PreemptionsMax)
        {
            _chunk.IsWritten = true;
            return false;
        }

        _chunk.Awaited.Add(id);
        return true;
    }

    public void EndInterval()
    {
        _chunk = null; // The writes that wait for it start over in the new interval.
        _running = null;
        _answering = null;
        _found.Clear();
        _unwritten.Clear();
        _repairing = [];
        Inconsistencies = pg.IsPrimary ? Inconsistencies : []; // A replica is not told which objects are repaired.
        ReleaseReservation();
    }

    /// <summary>Called when this PG gets a scrub slot. It releases the slot if there is nothing left to do.</summary>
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

    /// <summary>Forgets errors on copies that no longer count: strays, and copies that were rebuilt on a new disk.</summary>
    public void OnClean()
    {
        SettleRepairs();
        ScrubFindings left = findings.Without(c => !pg.Interval.IsMember(c.Osd) || pg.Map.Osd(c.Osd)?.Uuid != c.Store);
        if (!left.IsAs(findings))
        {
            Inconsistencies = [.. Inconsistencies.Where(i => i.Bad.Keys.Any(o => left.ByOsd.Any(c => c.Osd == o)))];
            Keep(left);
            Report(left);
        }
    }

    public void ShareFindings()
    {
        if (ErrorCount > 0)
        {
            Report(findings);
        }
    }

    public void OnCommand(AdminCommand command)
    {
        if (command is ScrubCommand scrub)
        {
            _ordered = scrub with { Deep = scrub.Deep || scrub.Repair };
            StartIfDue();
        }
    }

    public void OnTick()
    {
        if (_chunk is { IsAsked: true } chunk && pg.NowMs - chunk.AskedAtMs >= pg.Options.ResendMs)
        {
            Ask(chunk); // An answer may have been lost.
        }

        StartIfDue();
        GoOn();
    }

    /// <summary>Called when writes have been committed on all copies.</summary>
    public void OnCommitted()
    {
        if (_chunk is { IsAsked: false })
        {
            GoOn();
        }
    }

    public void OnMessage(OsdId from, PgMessage message)
    {
        switch (message)
        {
            case ScrubRequest request when pg.State is ReplicaActive && from == pg.Interval.Primary && request.Sequence != _answering:
                Answer(from, request);
                break;
            case ScrubReport report when pg.State is ReplicaActive && from == pg.Interval.Primary && !report.Findings.IsAs(findings):
                Keep(report.Findings);
                break;
            case ScrubMap map when _chunk is { IsAsked: true } chunk && chunk.Sequence == map.Sequence:
                Collect(chunk, from, map.Entries);
                break;
            default:
                break; // The message is stale or a repeat.
        }
    }

    private void Answer(OsdId primary, ScrubRequest request)
    {
        _answering = request.Sequence;
        ScrubMapBuilder.Build(pg, request, entries =>
        {
            _answering = null;
            pg.Send(primary, new ScrubMap(request.Sequence, entries) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        });
    }

    private void StartIfDue()
    {
        if (IsScrubbing || !pg.IsActive || !pg.IsClean)
        {
            return;
        }

        if (_ordered is null && pg.History.LastScrubUnixMs == 0)
        {
            // A new PG has nothing to compare, so its scrub intervals start now.
            pg.History = pg.History with { LastScrubUnixMs = pg.Now.UnixMs, LastDeepScrubUnixMs = pg.Now.UnixMs };
            return;
        }

        bool? due = MustFindWho() ? true : IsDeepDue(pg.History);
        ScrubCommand? next = _ordered ?? (due is { } deep ? new ScrubCommand(deep, Repair: false) : null);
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
        _bad.Clear();
        _found.Clear();
        _unwritten.Clear();
        _preemptions = 0;
        _keptReadTo = null;
        _badKept.Clear();
        pg.StatsChanged();
        StartChunk(after: null);
    }

    /// <summary>
    /// Whether a scrub is needed to find out which OSDs hold the bad copies that another primary found. Their disks may have been replaced
    /// since.
    /// </summary>
    private bool MustFindWho() => ErrorCount > ErrorsByOsd.Sum(static c => c.Value) && IsDeepDue(new PgHistory()) == true;

    private bool? IsDeepDue(PgHistory history) =>
        ScrubSchedule.IsDeepDue(pg.Id, history, pg.Map.Flags, pg.Pool, pg.Options.ScrubTimes, pg.Now.UnixMs);

    private void Reserve()
    {
        if (!_isReserving)
        {
            _isReserving = true;
            int priority = _ordered is null ? ReservationPriority.DueScrub : ReservationPriority.OrderedScrub;
            pg.Effects.Add(new RequestReservation(ReservationSide.Scrub, priority));
        }
    }

    private void ReleaseReservation()
    {
        if (_isReserving)
        {
            _isReserving = _isReserved = false;
            pg.Effects.Add(new ReleaseReservation(ReservationSide.Scrub));
        }
    }

    private void StartChunk(ObjectId? after)
    {
        int max = Math.Max(1, ChunkObjectsMax >> _preemptions);
        var objects = pg.Catalog.ListObjects(pg.Id, after, max);
        int count = IsDeep ? CountFitting(objects) : objects.Count;
        ObjectId? upTo = count == objects.Count && count < max ? null : objects[count - 1].Id;
        bool hasKept = IsDeep
            && objects.Take(count).Any(o => o.Stat.Older != 0 && (_keptReadTo is null || o.Id.CompareTo(_keptReadTo) > 0));
        _chunk = new ScrubChunk(++_sequence, after, hasKept ? objects[count - 1].Id : upTo, pg.Log.Head) { IsOfKept = hasKept };
        GoOn();
    }

    private int CountFitting(IReadOnlyList<(ObjectId Id, ObjectStat Stat)> objects)
    {
        ulong bytes = 0;
        int count = 0;
        while (count < objects.Count && ((bytes += objects[count].Stat.Size) <= ChunkBytesMax >> _preemptions || count == 0))
        {
            count++;
        }

        return count;
    }

    private void GoOn()
    {
        // Writes that began before the chunk was chosen must be on every copy, and in every catalog.
        bool isSettled = replication.InFlightCount == 0 || (_chunk is not null && replication.Committed >= _chunk.Head);
        if (_chunk is not { IsAsked: false } chunk || !isSettled)
        {
            return;
        }

        // The catalog doesn't show a write of this input yet. Also, with no replica to wait for, a single input would scrub the whole PG.
        if (replication.SubmittedIn == pg.InputSerial || _askedIn == pg.InputSerial)
        {
            pg.WakeAt(pg.NowMs);
            return;
        }

        _askedIn = pg.InputSerial;
        chunk.IsAsked = true;
        Ask(chunk);
        ScrubMapBuilder.Build(pg, RequestFor(chunk), entries => Collect(chunk, pg.Whoami, entries));
    }

    private void Ask(ScrubChunk chunk)
    {
        chunk.AskedAtMs = pg.NowMs;
        foreach (OsdId osd in pg.Replicas)
        {
            if (!chunk.Maps.ContainsKey(osd))
            {
                pg.Send(osd, RequestFor(chunk));
            }
        }
    }

    private ScrubRequest RequestFor(ScrubChunk chunk) =>
        new(chunk.Sequence, chunk.After, chunk.UpTo, IsDeep) { Pg = pg.Id, Epoch = pg.Map.Epoch, OfKept = chunk.IsOfKept };

    private void Collect(ScrubChunk chunk, OsdId from, IReadOnlyList<ScrubEntry> entries)
    {
        if (_chunk != chunk)
        {
            return;
        }

        chunk.Maps = chunk.Maps.SetItem(from, _badKept.Count == 0 ? entries :
            [.. entries.Select(e => e with { ReadFailed = e.ReadFailed || _badKept.Contains((from, e.Object)) })]);
        if (chunk.Maps.Count < pg.Replicas.Length + 1)
        {
            return;
        }

        if (chunk.IsOfKept)
        {
            foreach ((OsdId osd, IReadOnlyList<ScrubEntry> found) in chunk.Maps)
            {
                _badKept.UnionWith(found.Where(static e => e.ReadFailed).Select(e => (osd, e.Object)));
            }

            _keptReadTo = chunk.UpTo;
            StartChunk(chunk.After);
            return;
        }

        // If a write got in, the collected maps may show different states. That includes a write that was still reading when the chunk was
        // chosen.
        bool wasWritten = chunk.IsWritten || pg.Log.EntriesAfter(chunk.Head).Exists(e => e.ChangesObject && chunk.Contains(e.Object));
        if (!wasWritten)
        {
            Note(ScrubComparison.Compare(pg.Whoami, chunk.Maps, IsRemoved));
        }

        _chunk = null;
        _preemptions = !wasWritten ? 0 : Math.Min(_preemptions + 1, PreemptionsMax);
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
            Finish(); // Finish before the waiting writes resume, so that they can't change what needs repair.
        }

        foreach (ObjectId id in chunk.Awaited)
        {
            gates.OnFree(id);
        }
    }

    private void Note(IReadOnlyList<InconsistentObject> found)
    {
        foreach (InconsistentObject item in found)
        {
            if (pg.Missing.Contains(item.Object)
                || pg.Replicas.Any(o => pg.Peers[o].Missing is { } missing && missing.Contains(item.Object)))
            {
                continue; // The object is known to be missing, and will be recovered.
            }

            Count(item, 1);
            pg.Tell(PgEventLevel.Error, $"scrub: {item}");
            if (_found.Count < ReportedMax)
            {
                _found.Add(item);
                _unwritten.Add(item.Object);
            }
        }
    }

    private void Count(InconsistentObject item, int sign)
    {
        foreach (OsdId osd in item.Bad.Keys)
        {
            (int errors, int deep) = _bad.GetValueOrDefault(osd);
            _bad[osd] = item.IsInDataOnly ? (errors, deep + sign) : (errors + sign, deep);
        }
    }

    private bool IsRemoved(ObjectId id) => pg.Log.TryFindLatestChange(id, out LogEntry? entry) && entry.IsDelete;

    private void Finish()
    {
        ScrubCommand done = _running!;
        _running = null;
        _ordered = ReferenceEquals(_ordered, done) ? null : _ordered;
        ReleaseReservation();
        int count = CountBad();
        _repairing = done.Repair
            ? [.. _found.Where(f => ScrubRepair.TryStart(pg, gates, sources, f, isWritten: !_unwritten.Contains(f.Object)))]
            : [];
        int repaired = _repairing.Sum(static r => r.Bad.Count);
        long now = pg.Now.UnixMs;
        Inconsistencies = [.. _found.Concat(done.Deep ? [] : Inconsistencies.Where(static i => i.IsInDataOnly)).Take(ReportedMax)];
        pg.History = pg.History with { LastScrubUnixMs = now, LastDeepScrubUnixMs = done.Deep ? now : pg.History.LastDeepScrubUnixMs };
        Keep(Findings(done.Deep, now));
        pg.ShareHistory();
        pg.StatsChanged();
        pg.Tell(
            count > 0 ? PgEventLevel.Error : PgEventLevel.Info,
            $"{(done.Deep ? "deep scrub" : "scrub")} found {count} errors{(done.Repair ? $", {repaired} of them being repaired" : "")}");
        pg.Reconsider();
        if (pg.IsClean)
        {
            SettleRepairs(); // No object had to be copied.
        }
    }

    /// <summary>Removes the repaired objects from the findings, now that every copy is complete.</summary>
    private void SettleRepairs()
    {
        if (_repairing.Length == 0)
        {
            return;
        }

        Array.ForEach(_repairing, item => Count(item, -1));
        Inconsistencies = [.. Inconsistencies.Except(_repairing)];
        _repairing = [];
        Keep(Findings(isDeep: true, findings.ScrubUnixMs));
        Report(findings);
        pg.StatsChanged();
    }

    private void Report(ScrubFindings found)
    {
        foreach (OsdId osd in pg.Replicas)
        {
            pg.Send(osd, new ScrubReport(found) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }

    private int CountBad() => _bad.Values.Sum(static b => b.Errors + b.Deep);

    private ScrubFindings Findings(bool isDeep, long nowUnixMs)
    {
        // Errors that only a deep scrub can see are kept until the next deep scrub.
        Dictionary<OsdId, int> deepBefore = isDeep ? [] : findings.ByOsd.ToDictionary(static c => c.Osd, static c => c.DeepErrors);
        BadCopies Of(OsdId osd)
        {
            (int errors, int deep) = _bad.GetValueOrDefault(osd);
            return new BadCopies(osd, pg.Map.Osd(osd)?.Uuid ?? default, errors, isDeep ? deep : deepBefore.GetValueOrDefault(osd));
        }

        ImmutableArray<BadCopies> byOsd =
            [.. _bad.Keys.Union(deepBefore.Keys).Order().Select(Of).Where(static c => c.Errors + c.DeepErrors > 0)];
        int errors = _bad.Values.Sum(static b => b.Errors);
        return isDeep
            ? new ScrubFindings(nowUnixMs, errors, nowUnixMs, _bad.Values.Sum(static b => b.Deep)) { ByOsd = byOsd }
            : findings with { ScrubUnixMs = nowUnixMs, Errors = errors, ByOsd = byOsd };
    }

    private void Keep(ScrubFindings found)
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
