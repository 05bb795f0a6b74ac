using Cairn.Common;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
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
            return; // There is no address to send to.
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
            simCluster.Events.Schedule(random.NextInRange(100_000, StaleDuplicateMaxUs), () =>
                target.Run(() => target.Process!.OnStaleDuplicate(from, copy))
            );
        }
    }

    public void SendReply(OpArrival request, OsdOpReply reply)
    {
        if (shard.Registry.Map is { } map)
        {
            simCluster.Authorization.OnReply(simOsd.Id, map, request, reply);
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
            case SendMessage s:
                if (
                    s.Message is Pull or Push
                    && host.Group.Core is { IsPrimary: true, RecoveryCoordinator.IsReserved: false }
                )
                {
                    simCluster.Coverage.Count("path", "recovery ahead of the queue: a client waits");
                }

                if (s.Message is PgRemove)
                {
                    simCluster.Peering.OnRemoveRequested(simCluster, simOsd, host.Group, s.To);
                }

                if (s.Message is RepOpReply acknowledgment)
                {
                    simCluster.Durability.OnAcknowledged(simOsd, pg, acknowledgment);
                }

                SendTo(s.To, s.Message);
                break;
            case ReplyToClient s:
                CountRejection(s.Reply);
                OpArrival request = simCluster.Requests[(int)s.ConnectionToken];
                simCluster.Activations.OnReply(host.Group.Core, request.Op, s.Reply);
                SendReply(request, s.Reply);
                break;
            case DropClientOp s:
                DropClientOp(simCluster.Requests[(int)s.ConnectionToken], s.MapEpoch);
                break;
            case ParkClientOp:
                break;
            case PersistTransaction s:
                simOsd.Disk.Submit(s.Collection ?? pg, s.Transaction, () => process.Post(pg, new Persisted(s.Token)));
                break;
            case ReadData s:
                simOsd.Disk.Read(pg, s.Object, s.Offset, (ulong)s.Length, (data, error) =>
                    process.Post(pg, new DataRead(s.Token, data, error))
                );
                break;
            case RequestUpThru s:
                Epoch aliveFrom = process.UpFrom;
                simCluster.Network.Send(simOsd.Address, Address.Monitor, () =>
                    simCluster.MonitorLink.OnUpThruRequest(simOsd.Id, aliveFrom, s.Epoch)
                );
                break;
            case RequestPgTemp s:
                Epoch upFrom = process.UpFrom;
                simCluster.Network.Send(simOsd.Address, Address.Monitor, () =>
                    simCluster.MonitorLink.OnPgTempRequest(simOsd.Id, upFrom, pg.WithoutShard, s.Acting)
                );
                break;
            case RequestReservation s:
                process.Reservations.Request(pg, s.Kind, s.Priority);
                break;
            case ReleaseReservation s:
                process.Reservations.Release(pg, s.Kind);
                break;
            case WakeAt s:
                shard.ScheduleWake(host, s.MonotonicMs);
                break;
            case PublishStats s:
                simCluster.Report(s.Stats);
                process.StatsReporter?.Publish(s.Stats);
                break;
            case PgsSplit s:
                simCluster.Coverage.Count("path", "split");
                shard.Registry.OnSplit(s);
                break;
            case SplitCompleted s:
                foreach (PgId child in s.Children)
                {
                    process.Post(child, new SplitDurable());
                }

                break;
            case PgRemoved:
                shard.Registry.OnRemoved(host);
                process.StatsReporter?.Remove(pg.WithoutShard);
                break;
            case PgEvent s:
                simCluster.Coverage.Count("event", CoverageCounts.MaskNumbers(s.Text));
                simCluster.Trace($"{simOsd.Id} pg {pg}: {s.Text}");
                break;
            default:
                throw new InvariantException($"the simulator does not support the effect {effect.GetType().Name}");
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
