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

/// <summary>Carries out the effects of PGs, in their order.</summary>
internal sealed class EffectRunner(
    ShardServices services,
    Shard shard,
    PgRoster<PgHost> pgs,
    OpenRequests open,
    LentBuffers buffers,
    DiskTurns disk,
    CommitGathering gathering,
    AnswerCounts counts)
{
    private readonly MessageSender _messages = new(services, buffers, shard.Spans);
    private readonly ClientAnswers _answers = new(services, open, buffers, disk, counts, shard.Spans);
    private readonly List<ReadOnlyMemory<byte>> _data = [];

    public void CarryOut(PgHost host, EffectList effects)
    {
        for (int i = 0; i < effects.Count; i++)
        {
            CarryOut(host, effects[i]);
        }

        effects.Clear();
        _messages.Forget();
    }

    public void Send(OsdId to, PgMessage message) => _messages.Send(to, message);

    private void CarryOut(PgHost host, PgEffect effect)
    {
        PgId pg = host.Group.Id;
        switch (effect)
        {
            case Persist persist:
                Submit(host, persist);
                break;
            case Send send:
                _messages.Send(send.To, send.Message);
                break;
            case ReplyToClient reply:
                _answers.Answer(reply.ConnectionToken, reply.Reply);
                break;
            case DropClientOp drop:
                _answers.GiveBack(host, drop);
                break;
            case ReadData read:
                disk.Read(pg, read);
                break;
            case WakeAt wake:
                host.WakeAtMs = Math.Min(host.WakeAtMs, wake.MonotonicMs);
                shard.WakeAt(wake.MonotonicMs);
                break;
            case PublishStats publish:
                services.Stats.Publish(publish.Stats);
                break;
            case RequestReservation request:
                services.Reservations.Request(pg, request.Side, request.Priority);
                break;
            case ReleaseReservation release:
                services.Reservations.Release(pg, release.Side);
                break;
            case RequestUpThru upThru:
                services.Monitors.WantUpThru(upThru.Epoch);
                break;
            case RequestPgTemp temp:
                services.Monitors.WantPgTemp(pg, temp.Acting, host.Group.Map.Epoch);
                break;
            case PgsSplit split:
                pgs.OnSplit(split);
                break;
            case SplitCompleted split:
                foreach (PgId child in split.Children)
                {
                    services.Shards.Of(child).Post(new InputWork(child, new SplitDurable()));
                }

                break;
            case PgRemoved:
                pgs.OnRemoved(host);
                services.Stats.Forget(pg);
                break;
            case PgEvent note:
                services.Logger.PgEvent(pg, note);
                break;
            default:
                throw new InvariantException($"an effect nobody carries out: {effect.GetType().Name}");
        }
    }

    private void Submit(PgHost host, Persist persist)
    {
        PgId pg = host.Group.Id;
        gathering.OnSubmitted();
        if (persist.Collection is { } child)
        {
            services.Store.Submit(child, persist.Transaction, new ChildCommitSink(shard, pg), persist.Token, more: true);
            return;
        }

        disk.OnBegun();
        host.LastToken = persist.Token;
        services.Store.Submit(
            pg, persist.Transaction, SinkOf(persist.Transaction), persist.Token, isRead: host.Group.IsPrimary, more: true);
    }

    /// <summary>
    /// Chooses who is told when a transaction is durable: the shard, and before it the owners of the buffers that the store writes from.
    /// </summary>
    private ICommitSink SinkOf(StoreTransaction transaction)
    {
        if (transaction.DataBytes < IObjectStore.LentBytesMin)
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

        return buffers.Retain(_data, toSend: false) is { } owners ? new LendingCommitSink(shard, owners) : shard;
    }

    /// <summary>Tells a PG that splits when the first transaction of its child is durable.</summary>
    private sealed class ChildCommitSink(Shard shard, PgId parent) : ICommitSink
    {
        public void Committed(PgId pg, ulong token) => shard.Post(new InputWork(parent, new Persisted(token)));
    }

    /// <summary>Releases the buffers that hold a transaction's data, and then tells the shard.</summary>
    private sealed class LendingCommitSink(Shard shard, IDisposable owners) : ICommitSink
    {
        public void Committed(PgId pg, ulong token)
        {
            owners.Dispose();
            shard.Post(new CommittedWork(pg, token));
        }
    }
}
