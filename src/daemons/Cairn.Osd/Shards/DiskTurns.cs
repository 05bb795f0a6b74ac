using System.Diagnostics.CodeAnalysis;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Osd.Scheduling;
using Cairn.Pg.Effects;
using Cairn.Store;

namespace Cairn.Osd.Shards;

/// <summary>
/// Decides when work may go to the disk. Clients' operations pass the scheduler, and so do the reads that recovery and scrub begin with.
/// Everything else is done as it comes: something that has begun waits for it, and PGs rely on the order of messages.
/// </summary>
internal sealed class DiskTurns(ShardServices services, Shard shard, OpenRequests open, Action<Exception> onBug)
{
    /// <summary>Larger operations take long by themselves, so that their latency says nothing about recovery.</summary>
    private const int SmallBytes = 64 << 10;

    private readonly WorkScheduler<ScheduledWork> _scheduler =
        services.Scheduling.NewScheduler<ScheduledWork>(services.Shards.Progress.Count);
    private readonly RecoveryPace _recoveryPace = new() { TargetUs = services.Scheduling.LatencyTargetUs };

    /// <summary>How many transactions and reads the store has under way. Each of them ends by itself, whatever waits for it.</summary>
    private int _underWay;

    /// <summary>
    /// Whether the present operation's answer may be sent straight from the kernel's page cache: its client is on this machine, and did not
    /// ask for the same data a moment ago.
    /// </summary>
    public bool AnswersFromFiles { get; set; }

    public IEnumerable<ClientRequest> Waiting => _scheduler.WaitingOf(WorkClass.Client).Select(static w => w.Request!);

    private bool HasRoom => _underWay < services.Scheduling.DepthMax;

    /// <summary>Applies the current options of <see cref="ShardServices"/>.</summary>
    public void TakeOptions()
    {
        _scheduler.Share(services.Scheduling.SharesOfOne(services.Shards.Progress.Count));
        _recoveryPace.TargetUs = services.Scheduling.LatencyTargetUs;
    }

    public void OnBegun() => _underWay++;

    public void OnDone() => _underWay--;

    /// <returns>False: the request has to wait in the scheduler.</returns>
    public bool TryBegin(ClientRequest request)
    {
        double cost = services.Scheduling.CostOf(request.Payload.Length);
        if (HasRoom && _scheduler.CountOf(WorkClass.Client) == 0)
        {
            _scheduler.Charge(WorkClass.Client, cost, services.Clock.MonotonicUs);
            return true;
        }

        _scheduler.Enqueue(WorkClass.Client, cost, new ScheduledWork(request, default, null), services.Clock.MonotonicUs);
        return false;
    }

    public void Read(PgId pg, ReadData read)
    {
        WorkClass of = read.Purpose switch
        {
            ReadPurpose.Recovery or ReadPurpose.RecoveryParts => WorkClass.Recovery,
            ReadPurpose.Scrub => WorkClass.Scrub,
            _ => WorkClass.Client,
        };
        if (of == WorkClass.Client || (of == WorkClass.Recovery && open.AnyWrites(pg, read.Object)))
        {
            // A client's operation waits for this read, and has passed the scheduler already.
            Start(pg, read);
        }
        else
        {
            _scheduler.Enqueue(of, services.Scheduling.CostOf(read.Length), new ScheduledWork(null, pg, read), services.Clock.MonotonicUs);
        }
    }

    /// <summary>
    /// Lets the recovery of one object go ahead of all other recovery, because a client's operation waits for it, here or at another OSD.
    /// Recovery gives way to clients, so without this priority boost that client would wait for a long time.
    /// </summary>
    public void Prioritize(PgId pg, ObjectId? id)
    {
        if (id is not null && _scheduler.CountOf(WorkClass.Recovery) > 0
            && _scheduler.TryTake(WorkClass.Recovery, w => w.Pg == pg && w.Read!.Object.Equals(id), out ScheduledWork work))
        {
            Start(work.Pg, work.Read!);
        }
    }

    /// <summary>
    /// Takes the next request out of the scheduler. Reads that come before it are started. The shard calls this when it has done everything
    /// that came in.
    /// </summary>
    public bool TryTakeNext([NotNullWhen(true)] out ClientRequest? request)
    {
        request = null;
        if (_scheduler.Count == 0)
        {
            return false;
        }

        long now = services.Clock.MonotonicUs;
        if (_scheduler.CountOf(WorkClass.Recovery) > 0)
        {
            _scheduler.Pace(WorkClass.Recovery, _recoveryPace.ShareAt(now));
        }

        while (HasRoom && _scheduler.TryDequeue(now, out ScheduledWork work))
        {
            if (work.Request is not null)
            {
                request = work.Request;
                return true;
            }

            Start(work.Pg, work.Read!);
        }

        // If the store is busy, its next completion leads back here.
        if (HasRoom && _scheduler.NextAtUs(now) is { } next)
        {
            shard.WakeAt((next / 1000) + 1);
        }

        return false;
    }

    /// <summary>Notes how long a client's operation took: recovery slows down when small ones take long.</summary>
    public void OnAnswered(ClientRequest request, long answerBytes, long nowUs)
    {
        if (request.Payload.Length is > 0 and <= SmallBytes)
        {
            _recoveryPace.OnWrite(nowUs - request.ArrivedUs, nowUs);
        }
        else if (request.Payload.Length == 0 && answerBytes is > 0 and <= SmallBytes)
        {
            _recoveryPace.OnRead(nowUs - request.ArrivedUs, nowUs);
        }
    }

    private void Start(PgId pg, ReadData read)
    {
        _underWay++;
        _ = ReadAsync(pg, read, isToSend: AnswersFromFiles && read.Purpose == ReadPurpose.Client);
    }

    private async Task ReadAsync(PgId pg, ReadData read, bool isToSend)
    {
        StoreBuffer? buffer = null;
        string? error = null;
        try
        {
            buffer = read.Purpose == ReadPurpose.Scrub
                ? await services.Store.ReadStoredAsync(pg, read.Object, read.Offset, read.Length, CancellationToken.None)
                : isToSend
                ? await services.Store.ReadToSendAsync(pg, read.Object, read.Offset, read.Length, CancellationToken.None)
                : await services.Store.ReadAsync(pg, read.Object, read.Offset, read.Length, CancellationToken.None);
        }
        catch (Exception e) when (e is ObjectCorruptException or StoreFailedException)
        {
            error = e.Message;
        }
        catch (Exception e)
        {
            onBug(e);
            return;
        }

        shard.Post(new DataReadWork(pg, read, buffer, error));
    }
}

/// <summary>What waits in the scheduler: a client's request, or a read that a PG wants.</summary>
internal readonly record struct ScheduledWork(ClientRequest? Request, PgId Pg, ReadData? Read);
