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
    DiskScheduler disk,
    CommitDelayPolicy commitDelay,
    OpCounters opCounters
)
{
    private readonly MessageSender _messages = new(services, buffers, shard.Tracer);
    private readonly ClientReplySender _replies = new(services, requestTable, buffers, disk, opCounters, shard.Tracer);
    private readonly List<ReadOnlyMemory<byte>> _data = [];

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
                foreach (PgId child in split.Children)
                {
                    services.Shards.GetShard(child).Post(new PgInputWorkItem(child, new SplitDurable()));
                }

                break;
            case PgRemoved:
                pgs.OnRemoved(host);
                if (pgs.Find(pg.WithoutShard) is null) // Another shard on this OSD can be the primary.
                {
                    services.Stats.Remove(pg.WithoutShard);
                }

                break;
            case PgEvent pgEvent:
                services.Logger.PgEvent(pgEvent);
                break;
            default:
                throw new InvariantException($"unhandled effect {effect.GetType().Name}");
        }
    }

    private void SubmitTransaction(PgHost host, PersistTransaction persistTransaction)
    {
        PgId pg = host.Group.Id;
        commitDelay.OnSubmitted();
        if (persistTransaction.Collection is { } child)
        {
            services.Store.Submit(
                child,
                persistTransaction.Transaction,
                new ChildCommitSink(shard, pg),
                persistTransaction.Token,
                more: true
            );
            return;
        }

        disk.OnIoStarted();
        host.LastToken = persistTransaction.Token;
        services.Store.Submit(
            pg,
            persistTransaction.Transaction,
            CreateCommitSink(persistTransaction.Transaction),
            persistTransaction.Token,
            shouldCache: host.Group.IsPrimary,
            more: true
        );
    }

    /// <summary>
    /// Returns the sink to notify when a transaction is durable: the shard, preceded by the owners of any buffers that
    /// the store borrows.
    /// </summary>
    private ICommitSink CreateCommitSink(StoreTransaction transaction)
    {
        if (transaction.DataBytes < IObjectStore.MinBorrowedBytes)
        {
            return shard;
        }

        _data.Clear();
        foreach (StoreOp op in transaction)
        {
            if (op is WriteData write)
            {
                _data.Add(write.Data);
            }
        }

        return buffers.Retain(_data) is { } owners ? new BufferReleasingCommitSink(shard, owners) : shard;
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
