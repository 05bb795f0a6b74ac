using System.Diagnostics.CodeAnalysis;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Osd.Scheduling;
using Cairn.Pg.Effects;
using Cairn.Store;

namespace Cairn.Osd.Shards;

/// <summary>
/// Decides when work may be issued to the disk. Client operations and the initial reads of recovery and scrub go
/// through the scheduler. Everything else runs immediately, because work in progress is waiting for it and PGs rely on
/// message order.
/// </summary>
internal sealed class DiskScheduler(
    ShardServices services,
    Shard shard,
    InFlightRequestTable requestTable,
    Action<Exception> onFatalError
)
{
    /// <summary>
    /// The size limit for latency samples. Larger operations are inherently slow, so their latency says nothing about
    /// recovery.
    /// </summary>
    private const int SmallBytes = 64 << 10;

    private readonly WorkScheduler<ScheduledWork> _scheduler = services.Scheduling.CreateScheduler<ScheduledWork>(
        services.Shards.Progress.Count
    );
    private readonly RecoveryThrottle _recoveryThrottle = new() { TargetUs = services.Scheduling.LatencyTargetUs };

    /// <summary>
    /// The number of transactions and reads in flight in the store. Each completes independently of whatever waits for
    /// it.
    /// </summary>
    private int _inFlight;

    /// <summary>
    /// Whether the reply to the current operation may be sent directly from the kernel's page cache: the client is on
    /// this host, and is not repeating a recent read.
    /// </summary>
    public bool UseZeroCopyReads { get; set; }

    public IEnumerable<ClientRequest> Waiting =>
        _scheduler.GetQueuedItems(WorkClass.Client).Select(static w => w.Request!);

    private bool HasCapacity => _inFlight < services.Scheduling.MaxDepth;

    /// <summary>Applies the current options of <see cref="ShardServices"/>.</summary>
    public void ApplyOptions()
    {
        _scheduler.SetShares(services.Scheduling.GetPerShardShares(services.Shards.Progress.Count));
        _recoveryThrottle.TargetUs = services.Scheduling.LatencyTargetUs;
    }

    public void OnIoStarted() => _inFlight++;

    public void OnIoCompleted() => _inFlight--;

    /// <returns>False if the request was queued in the scheduler.</returns>
    public bool TryAdmit(ClientRequest request)
    {
        double cost = services.Scheduling.GetCost(request.Payload.Length);
        if (HasCapacity && _scheduler.GetCount(WorkClass.Client) == 0)
        {
            _scheduler.Charge(WorkClass.Client, cost, services.Clock.MonotonicUs);
            return true;
        }

        _scheduler.Enqueue(
            WorkClass.Client,
            cost,
            new ScheduledWork(request, default, null),
            services.Clock.MonotonicUs
        );
        return false;
    }

    public void ScheduleRead(PgId pg, ReadData read)
    {
        WorkClass workClass = read.Purpose switch
        {
            ReadPurpose.Recovery => WorkClass.Recovery,
            ReadPurpose.Scrub => WorkClass.Scrub,
            _ => WorkClass.Client,
        };
        if (
            workClass == WorkClass.Client
            || (workClass == WorkClass.Recovery && requestTable.HasPendingWrite(pg, read.Object))
        )
        {
            // A client operation that has already been scheduled is waiting for this read.
            StartRead(pg, read);
        }
        else
        {
            _scheduler.Enqueue(
                workClass,
                services.Scheduling.GetCost(read.Length),
                new ScheduledWork(null, pg, read),
                services.Clock.MonotonicUs
            );
        }
    }

    /// <summary>
    /// Moves the recovery of one object ahead of all other recovery, because a client operation on this or another OSD
    /// is waiting for it. Recovery yields to clients, so without this boost that client would wait for a long time.
    /// </summary>
    public void PrioritizeRecovery(PgId pg, ObjectId? id)
    {
        if (
            id is not null
            && _scheduler.GetCount(WorkClass.Recovery) > 0
            && _scheduler.TryRemove(
                WorkClass.Recovery,
                w => w.Pg == pg && w.Read!.Object.Equals(id),
                out ScheduledWork work
            )
        )
        {
            StartRead(work.Pg, work.Read!);
        }
    }

    /// <summary>
    /// Dequeues the next request from the scheduler, starting any reads that precede it. The shard calls this after it
    /// has drained its queue.
    /// </summary>
    public bool TryDequeue([NotNullWhen(true)] out ClientRequest? request)
    {
        request = null;
        if (_scheduler.Count == 0)
        {
            return false;
        }

        long now = services.Clock.MonotonicUs;
        if (_scheduler.GetCount(WorkClass.Recovery) > 0)
        {
            _scheduler.SetLimitFactor(WorkClass.Recovery, _recoveryThrottle.GetShare(now));
        }

        while (HasCapacity && _scheduler.TryDequeue(now, out ScheduledWork work))
        {
            if (work.Request is not null)
            {
                request = work.Request;
                return true;
            }

            StartRead(work.Pg, work.Read!);
        }

        // If the store is busy, its next completion triggers another call.
        if (HasCapacity && _scheduler.GetNextEligibleTimeUs(now) is { } next)
        {
            shard.ScheduleWakeup((next / 1000) + 1);
        }

        return false;
    }

    /// <summary>
    /// Records the latency of a client operation. Recovery is throttled when small operations are slow.
    /// </summary>
    public void OnReplied(ClientRequest request, long replyBytes, long nowUs)
    {
        if (request.Payload.Length is > 0 and <= SmallBytes)
        {
            _recoveryThrottle.OnWrite(nowUs - request.ArrivedUs, nowUs);
        }
        else if (request.Payload.Length == 0 && replyBytes is > 0 and <= SmallBytes)
        {
            _recoveryThrottle.OnRead(nowUs - request.ArrivedUs, nowUs);
        }
    }

    private void StartRead(PgId pg, ReadData read)
    {
        _inFlight++;
        _ = ReadAsync(pg, read, isForSend: UseZeroCopyReads && read.Purpose == ReadPurpose.ClientReply);
    }

    private async Task ReadAsync(PgId pg, ReadData read, bool isForSend)
    {
        StoreBuffer? buffer = null;
        string? error = null;
        try
        {
            buffer =
                read.Purpose == ReadPurpose.Scrub
                    ? await services.Store.ReadUncachedAsync(
                        pg,
                        read.Object,
                        read.Offset,
                        read.Length,
                        CancellationToken.None
                    )
                : isForSend
                    ? await services.Store.ReadForSendAsync(
                        pg,
                        read.Object,
                        read.Offset,
                        read.Length,
                        CancellationToken.None
                    )
                : await services.Store.ReadAsync(pg, read.Object, read.Offset, read.Length, CancellationToken.None);
        }
        catch (Exception e) when (e is ObjectCorruptException or StoreFailedException)
        {
            error = e.Message;
        }
        catch (Exception e)
        {
            onFatalError(e);
            return;
        }

        shard.Post(new ReadCompletedWorkItem(pg, read, buffer, error));
    }
}

/// <summary>An item in the scheduler: a client request, or a read requested by a PG.</summary>
internal readonly record struct ScheduledWork(ClientRequest? Request, PgId Pg, ReadData? Read);
