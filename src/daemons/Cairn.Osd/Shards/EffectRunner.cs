using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Osd.Scheduling;
using Cairn.Pg.Effects;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Store;

namespace Cairn.Osd.Shards;

/// <summary>Executes the effects of PGs in order.</summary>
internal sealed class EffectRunner(
    ShardServices services,
    Shard shard,
    PgRegistry<PgHost> pgs,
    InFlightRequestTable requestTable,
    BufferRegistry buffers,
    ShardSpaceTracker space,
    DiskScheduler disk,
    CommitDelayPolicy commitDelay,
    FairClientQueue<ClientRequest> fairQueue,
    OpCounters opCounters
)
{
    private readonly MessageSender _messages = new(services, buffers, shard.Tracer);
    private readonly ClientReplySender _replies = new(
        services,
        requestTable,
        buffers,
        disk,
        opCounters,
        fairQueue,
        shard.Tracer
    );

    /// <summary>The data of the current transaction. The list is reused to avoid an allocation.</summary>
    private readonly List<ReadOnlyMemory<byte>> _transactionData = [];

    /// <summary>Executes a PG's effects, and clears the list.</summary>
    public void Execute(PgHost host, EffectList effects)
    {
        for (int i = 0; i < effects.Count; i++)
        {
            Execute(host, effects[i]);
        }

        effects.Clear();
        _messages.ClearLastMessage();
    }

    public void Send(OsdId to, PgMessage message) => _messages.Send(to, message);

    /// <summary>Passes one effect of a PG to the component that carries it out.</summary>
    private void Execute(PgHost host, PgEffect effect)
    {
        PgId pg = host.Group.Id;
        switch (effect)
        {
            case PersistTransaction persistTransaction:
                SubmitTransaction(host, persistTransaction);
                break;
            case SendMessage sendMessage:
                _messages.Send(sendMessage.To, sendMessage.Message);
                break;
            case ReplyToClient reply:
                _replies.SendReply(reply.ConnectionToken, reply.Reply);
                break;
            case DropClientOp drop:
                _replies.Reject(host, drop);
                break;
            case ParkClientOp park:
                _replies.Park(park.ConnectionToken);
                break;
            case ReadData read:
                disk.ScheduleRead(pg, read);
                break;
            case WakeAt wake:
                host.WakeAtMs = Math.Min(host.WakeAtMs, wake.MonotonicMs);
                shard.ScheduleWakeup(wake.MonotonicMs);
                break;
            case PublishStats publish:
                services.Stats.Publish(publish.Stats);
                break;
            case RequestReservation request:
                services.ReservationManager.Request(pg, request.Kind, request.Priority);
                break;
            case ReleaseReservation release:
                services.ReservationManager.Release(pg, release.Kind);
                break;
            case RequestUpThru upThru:
                services.Monitors.RequestUpThru(upThru.Epoch);
                break;
            case RequestPgTemp temp:
                services.Monitors.RequestPgTemp(pg.WithoutShard, temp.Acting, host.Group.Map.Epoch);
                break;
            case PgsSplit split:
                pgs.OnSplit(split);
                break;
            case SplitCompleted split:
                NotifySplitChildren(split);
                break;
            case PgRemoved:
                OnPgRemoved(host);
                break;
            case PgEvent pgEvent:
                services.Logger.PgEvent(pgEvent);
                break;
            default:
                throw new InvariantException($"unhandled effect {effect.GetType().Name}");
        }
    }

    private void NotifySplitChildren(SplitCompleted split)
    {
        foreach (PgId child in split.Children)
        {
            Shard childShard = services.Shards.GetShard(child);
            childShard.Post(new PgInputWorkItem(child, new SplitDurable()));
        }
    }

    private void OnPgRemoved(PgHost host)
    {
        PgId pg = host.Group.Id.WithoutShard;
        pgs.OnRemoved(host);

        // This OSD may hold another shard of an erasure-coded PG. If that one is the primary, the statistics must stay.
        if (pgs.Find(pg) is null)
        {
            services.Stats.Remove(pg);
        }
    }

    /// <summary>
    /// Submits a transaction for the PG's own collection, or for that of a child in a split. The shard starts the
    /// commit later, at the end of a run, so that several transactions can share it.
    /// </summary>
    private void SubmitTransaction(PgHost host, PersistTransaction persist)
    {
        PgId pg = host.Group.Id;
        commitDelay.OnSubmitted();
        if (persist.Collection is PgId child)
        {
            var childSink = new ChildCommitSink(shard, pg);
            services.Store.Submit(child, persist.Transaction, childSink, persist.Token, more: true);
            return;
        }

        disk.OnIoStarted();
        host.LastToken = persist.Token;
        ICommitSink sink = CreateCommitSink(persist.Transaction);
        bool isPrimary = host.Group.IsPrimary;
        services.Store.Submit(pg, persist.Transaction, sink, persist.Token, shouldCache: isPrimary, more: true);
        if (isPrimary)
        {
            space.AccountForTransaction(persist.Transaction);
        }
    }

    /// <summary>
    /// Returns the sink to notify when a transaction is durable. The store borrows large data instead of copying it, so
    /// the buffers of that data are retained here, and the sink releases them before it notifies the shard.
    /// </summary>
    private ICommitSink CreateCommitSink(StoreTransaction transaction)
    {
        if (transaction.DataBytes < IObjectStore.MinBorrowedBytes)
        {
            return shard;
        }

        _transactionData.Clear();
        foreach (StoreOp op in transaction)
        {
            if (op is WriteData write)
            {
                _transactionData.Add(write.Data);
            }
        }

        IDisposable? owners = buffers.Retain(_transactionData);
        if (owners is null)
        {
            return shard;
        }

        return new BufferReleasingCommitSink(shard, owners);
    }

    /// <summary>Notifies a splitting PG when the first transaction of its child is durable.</summary>
    private sealed class ChildCommitSink(Shard shard, PgId parent) : ICommitSink
    {
        public void OnCommitted(PgId pg, ulong token) => shard.Post(new PgInputWorkItem(parent, new Persisted(token)));
    }

    /// <summary>Releases the buffers that hold a transaction's data, and then notifies the shard.</summary>
    private sealed class BufferReleasingCommitSink(Shard shard, IDisposable owners) : ICommitSink
    {
        public void OnCommitted(PgId pg, ulong token)
        {
            owners.Dispose();
            shard.Post(new CommitCompletedWorkItem(pg, token));
        }
    }
}
