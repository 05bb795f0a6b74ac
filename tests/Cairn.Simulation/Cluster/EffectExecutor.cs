using Cairn.Common;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Simulation.Coverage;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Cluster;

/// <summary>Executes the effects of placement groups on the simulated disk and network.</summary>
public sealed class EffectExecutor(
    SimCluster simCluster,
    SimOsd simOsd,
    SimOsdProcess process,
    SimShard shard,
    SeededRandom random
)
{
    /// <summary>
    /// The fraction of messages for which a duplicate from an earlier connection arrives after the interval has ended.
    /// </summary>
    private const double StaleDuplicateShare = 0.003;

    private const long StaleDuplicateMinUs = 100_000;
    private const long StaleDuplicateMaxUs = 4_000_000;

    public void Execute(PgHost host, EffectList effects)
    {
        // Executing an effect never feeds a PG synchronously, so the list does not change during the loop.
        foreach (PgEffect effect in effects)
        {
            Execute(host, effect);
            process.Buffers.OnExecuted(effect);
        }

        effects.Clear();
    }

    public void SendTo(OsdId to, PgMessage message)
    {
        simCluster.Coverage.Count("message", MessageCoverage.Classify(message));
        if (process.Map.GetOsd(to) is not { Up: true })
        {
            return; // An OSD that is not up has no address to send to.
        }

        if (simCluster.Log.IsEnabled && message is not (LeaseRequest or LeaseAck))
        {
            simCluster.Trace($"{simOsd.Id} pg {message.Pg}: to {to} {message}");
        }

        SimOsd target = simCluster.Osds[to.Value];
        PgMessage copy = WireCopy.Create(message);
        OsdId from = simOsd.Id;
        simCluster.Network.Send(simOsd.Address, target.Address, () =>
            target.Run(() => target.Process!.OnMessage(from, copy))
        );

        if (random.NextBool(StaleDuplicateShare))
        {
            long delayUs = random.NextInRange(StaleDuplicateMinUs, StaleDuplicateMaxUs);
            simCluster.Events.Schedule(delayUs, () => target.Run(() => target.Process!.OnStaleDuplicate(from, copy)));
        }
    }

    public void SendReply(OpArrival request, OsdOpReply reply)
    {
        OsdMap? map = shard.Registry.Map;
        if (map is not null)
        {
            simCluster.Authorization.OnReply(simOsd.Id, map, request, reply);
        }

        if (simCluster.IsSelfContained)
        {
            simCluster.Executions.OnReply(simCluster, request.Op, reply);
        }

        Volumes.VolumeWorkload.CountReply(simCluster, request.Op, reply);
        request.Connection.Reply(new OsdOpReplyFrame(reply));
    }

    public static void DropClientOp(OpArrival request, Epoch epoch) =>
        request.Connection.Reply(new OpRejectedFrame(request.Op.Id, request.Op.MapEpoch, epoch));

    private void Execute(PgHost host, PgEffect effect)
    {
        PgId pg = host.Group.Id;
        switch (effect)
        {
            case SendMessage send:
                RecordSend(host, send);
                SendTo(send.To, send.Message);
                break;
            case ReplyToClient reply:
                Reply(host, reply);
                break;
            case DropClientOp drop:
                DropClientOp(GetRequest(drop.ConnectionToken), drop.MapEpoch);
                break;
            case ParkClientOp:
                break;
            case PersistTransaction persist:
                Persist(pg, persist);
                break;
            case ReadData read:
                Read(pg, read);
                break;
            case RequestUpThru request:
                SendUpThruRequest(request);
                break;
            case RequestPgTemp request:
                SendPgTempRequest(pg, request);
                break;
            case RequestReservation request:
                process.Reservations.Request(pg, request.Kind, request.Priority);
                break;
            case ReleaseReservation release:
                process.Reservations.Release(pg, release.Kind);
                break;
            case WakeAt wake:
                shard.ScheduleWake(host, wake.MonotonicMs);
                break;
            case PublishStats publish:
                simCluster.Report(publish.Stats);
                process.StatsReporter?.Publish(publish.Stats);
                break;
            case PgsSplit split:
                simCluster.Coverage.Count("path", "split");
                shard.Registry.OnSplit(split);
                break;
            case SplitCompleted split:
                foreach (PgId child in split.Children)
                {
                    process.Post(child, new SplitDurable());
                }

                break;
            case PgRemoved:
                shard.Registry.OnRemoved(host);
                process.StatsReporter?.Remove(pg.WithoutShard);
                break;
            case PgEvent pgEvent:
                simCluster.Coverage.Count("event", CoverageCounts.MaskNumbers(pgEvent.Text));
                simCluster.Trace($"{simOsd.Id} pg {pg}: {pgEvent.Text}");
                break;
            default:
                throw new InvariantException($"the simulator does not support the effect {effect.GetType().Name}");
        }
    }

    /// <summary>Reports a message that a PG is about to send to the coverage counts and the checkers.</summary>
    private void RecordSend(PgHost host, SendMessage send)
    {
        switch (send.Message)
        {
            case Pull or Push:
                CountUnreservedRecovery(host.Group.Core);
                break;
            case PgRemove:
                simCluster.Peering.OnRemoveRequested(simCluster, simOsd, host.Group, send.To);
                break;
            case RepOpReply acknowledgment:
                simCluster.Durability.OnAcknowledged(simOsd, host.Group.Id, acknowledgment);
                break;
        }
    }

    private void Reply(PgHost host, ReplyToClient effect)
    {
        CountRejection(effect.Reply);
        OpArrival request = GetRequest(effect.ConnectionToken);
        simCluster.Activations.OnReply(host.Group.Core, request.Op, effect.Reply);
        SendReply(request, effect.Reply);
    }

    private OpArrival GetRequest(long connectionToken) => simCluster.Requests[(int)connectionToken];

    private void Persist(PgId pg, PersistTransaction persist)
    {
        PgId collection = persist.Collection ?? pg;
        simOsd.Disk.Submit(collection, persist.Transaction, () => process.Post(pg, new Persisted(persist.Token)));
    }

    private void Read(PgId pg, ReadData read)
    {
        void OnRead(ReadOnlyMemory<byte>? data, string? error) =>
            process.Post(pg, new DataRead(read.Token, data, error));

        simOsd.Disk.Read(pg, read.Object, read.Offset, (ulong)read.Length, OnRead);
    }

    private void SendUpThruRequest(RequestUpThru request)
    {
        Epoch upFrom = process.UpFrom;
        simOsd.SendToMonitor(() => simCluster.MonitorLink.OnUpThruRequest(simOsd.Id, upFrom, request.Epoch));
    }

    private void SendPgTempRequest(PgId pg, RequestPgTemp request)
    {
        Epoch upFrom = process.UpFrom;
        simOsd.SendToMonitor(() =>
            simCluster.MonitorLink.OnPgTempRequest(simOsd.Id, upFrom, pg.WithoutShard, request.Acting)
        );
    }

    private void CountUnreservedRecovery(PgCore pg)
    {
        if (pg.IsPrimary && pg.RecoveryCoordinator is { IsReserved: false })
        {
            simCluster.Coverage.Count("path", "recovery ahead of the queue: a client waits");
        }
    }

    private void CountRejection(OsdOpReply reply)
    {
        if (reply.Status == OpStatus.Blocklisted)
        {
            simCluster.Coverage.Count("path", "rejected because its client was blocklisted while it was queued");
        }

        if (reply.Status == OpStatus.PermissionDenied)
        {
            simCluster.Coverage.Count("path", "rejected because its client lost access while it was queued");
        }
    }
}
