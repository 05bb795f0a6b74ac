using System.Diagnostics.CodeAnalysis;
using Cairn.Common;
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

    /// <summary>The client requests that are queued in the scheduler.</summary>
    public IEnumerable<ClientRequest> Waiting =>
        _scheduler.GetQueuedItems(WorkClass.Client).Select(static work => work.Request!);

    /// <summary>
    /// Whether a client request is queued here. If so, the others stay in the <see cref="FairClientQueue{T}"/>, where
    /// no client waits behind another's backlog.
    /// </summary>
    public bool HasQueuedRequest => _scheduler.GetCount(WorkClass.Client) > 0;

    private bool HasCapacity => _inFlight < services.Scheduling.MaxDepth;

    /// <summary>Applies the current options of <see cref="ShardServices"/>.</summary>
    public void ApplyOptions()
    {
        _scheduler.SetShares(services.Scheduling.GetPerShardShares(services.Shards.Progress.Count));
        _recoveryThrottle.TargetUs = services.Scheduling.LatencyTargetUs;
    }

    public void OnIoStarted() => _inFlight++;

    public void OnIoCompleted() => _inFlight--;

    /// <summary>Admits a request if the store has capacity and no other client request is queued.</summary>
    /// <returns>False if the request was queued in the scheduler; <see cref="TryDequeue"/> returns it later.</returns>
    public bool TryAdmit(ClientRequest request)
    {
        if (HasCapacity && !HasQueuedRequest)
        {
            _scheduler.Charge(WorkClass.Client, GetCost(request), services.Clock.MonotonicUs);
            return true;
        }

        Enqueue(request);
        return false;
    }

    /// <summary>Queues a request, which then competes with recovery and scrubs for its turn.</summary>
    public void Enqueue(ClientRequest request)
    {
        var work = new ScheduledWork(request, Pg: default, Read: null);
        _scheduler.Enqueue(WorkClass.Client, GetCost(request), work, services.Clock.MonotonicUs);
    }

    /// <summary>Starts a read that a client is waiting for, and queues any other.</summary>
    public void ScheduleRead(PgId pg, ReadData read)
    {
        WorkClass workClass = read.Purpose switch
        {
            ReadPurpose.Recovery => WorkClass.Recovery,
            ReadPurpose.Scrub => WorkClass.Scrub,
            _ => WorkClass.Client,
        };

        bool blocksClientWrite = workClass == WorkClass.Recovery && requestTable.HasPendingWrite(pg, read.Object);
        if (workClass == WorkClass.Client || blocksClientWrite)
        {
            // A client operation that has already been scheduled is waiting for this read.
            StartRead(pg, read);
            return;
        }

        double cost = services.Scheduling.GetCost(read.Length);
        var work = new ScheduledWork(Request: null, pg, read);
        _scheduler.Enqueue(workClass, cost, work, services.Clock.MonotonicUs);
    }

    /// <summary>
    /// Moves the recovery of one object ahead of all other recovery, because a client operation on this or another OSD
    /// is waiting for it. Recovery yields to clients, so without this boost that client would wait for a long time.
    /// </summary>
    public void PrioritizeRecovery(PgId pg, ObjectId? id)
    {
        if (id is null || _scheduler.GetCount(WorkClass.Recovery) == 0)
        {
            return;
        }

        bool ReadsObject(ScheduledWork queued) => queued.Pg == pg && queued.Read!.Object.Equals(id);

        if (_scheduler.TryRemove(WorkClass.Recovery, ReadsObject, out ScheduledWork work))
        {
            StartRead(work.Pg, work.Read!);
        }
    }

    /// <summary>
    /// Dequeues the next client request that may start. Recovery and scrub reads that are ahead of it are started along
    /// the way. The shard calls this after it has drained its queue.
    /// </summary>
    /// <returns>False if no request may start now. The shard then runs again when queued work may start.</returns>
    public bool TryDequeue([NotNullWhen(true)] out ClientRequest? request)
    {
        request = null;
        if (_scheduler.Count == 0)
        {
            return false;
        }

        long nowUs = services.Clock.MonotonicUs;

        // While recovery slows down clients, its rate limit is scaled down.
        if (_scheduler.GetCount(WorkClass.Recovery) > 0)
        {
            _scheduler.SetLimitFactor(WorkClass.Recovery, _recoveryThrottle.GetShare(nowUs));
        }

        while (HasCapacity && _scheduler.TryDequeue(nowUs, out ScheduledWork work))
        {
            if (work.Request is not null)
            {
                request = work.Request;
                return true;
            }

            Invariant.Require(work.Read is not null, "scheduled work is either a request or a read");
            StartRead(work.Pg, work.Read);
        }

        ScheduleWakeupForQueuedWork(nowUs);
        return false;
    }

    /// <summary>
    /// Records the latency of a client operation. Recovery is throttled when small operations are slow.
    /// </summary>
    public void OnReplied(ClientRequest request, long replyBytes, long nowUs)
    {
        long latencyUs = nowUs - request.ArrivedUs;
        if (request.Payload.Length is > 0 and <= SmallBytes)
        {
            _recoveryThrottle.OnWrite(latencyUs, nowUs);
        }
        else if (request.Payload.Length == 0 && replyBytes is > 0 and <= SmallBytes)
        {
            _recoveryThrottle.OnRead(latencyUs, nowUs);
        }
    }

    /// <summary>Wakes the shard when the scheduler will allow queued work to start, if there is any.</summary>
    private void ScheduleWakeupForQueuedWork(long nowUs)
    {
        // A busy store needs no timer, because its next completion makes the shard run again.
        if (!HasCapacity)
        {
            return;
        }

        long? nextEligibleUs = _scheduler.GetNextEligibleTimeUs(nowUs);
        if (nextEligibleUs is not null)
        {
            shard.ScheduleWakeupAfter(nextEligibleUs.Value);
        }
    }

    private double GetCost(ClientRequest request) => services.Scheduling.GetCost(request.DataBytes);

    private void StartRead(PgId pg, ReadData read)
    {
        _inFlight++;
        _ = ReadAsync(pg, read, isForSend: UseZeroCopyReads && read.Purpose == ReadPurpose.ClientReply);
    }

    /// <summary>Reads from the store, and posts the data or the error to the shard.</summary>
    private async Task ReadAsync(PgId pg, ReadData read, bool isForSend)
    {
        StoreBuffer? buffer = null;
        string? error = null;
        try
        {
            buffer = await ReadFromStoreAsync(pg, read, isForSend);
        }
        catch (StoreFailedException) when (services.Store.Failed.IsCompleted)
        {
            // The OSD is stopping. The read gets no answer, because the PG would take an error for damaged data.
            return;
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

    private ValueTask<StoreBuffer?> ReadFromStoreAsync(PgId pg, ReadData read, bool isForSend)
    {
        IObjectStore store = services.Store;
        if (read.Purpose == ReadPurpose.Scrub)
        {
            return store.ReadUncachedAsync(pg, read.Object, read.Offset, read.Length, CancellationToken.None);
        }

        if (isForSend)
        {
            return store.ReadForSendAsync(pg, read.Object, read.Offset, read.Length, CancellationToken.None);
        }

        return store.ReadAsync(pg, read.Object, read.Offset, read.Length, CancellationToken.None);
    }
}

/// <summary>An item in the scheduler: a client request, or a read requested by a PG.</summary>
internal readonly record struct ScheduledWork(ClientRequest? Request, PgId Pg, ReadData? Read);
