using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Simulation.Chance;
using Cairn.Simulation.Coverage;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

/// <summary>Does what placement groups decide, on simulated disk and network.</summary>
public sealed class EffectExecutor(World world, SimOsd machine, OsdProcess process, SimShard shard, SeededRandom random)
{
    /// <summary>Messages of which a copy, left over from an earlier connection, turns up when the interval is over.</summary>
    private const double GhostShare = 0.003;
    private const long GhostMaxUs = 4_000_000;

    public void CarryOut(PgHost host, EffectList effects)
    {
        // Carrying out never feeds a PG at once, so nothing is added meanwhile.
        foreach (PgEffect effect in effects)
        {
            CarryOut(host, effect);
        }

        effects.Clear();
    }

    public void SendTo(OsdId to, PgMessage message)
    {
        world.Coverage.Count("message", MessageCoverage.PathOf(message));
        if (process.Map.Osd(to) is not { Up: true } state)
        {
            return; // There is no address to send to.
        }

        if (world.Log.IsKept && message is not (LeaseRequest or LeaseAck))
        {
            world.Trace($"{machine.Id} pg {message.Pg}: to {to} {message}");
        }

        SimOsd target = world.Osds[to.Value];
        bool isOlder = process.IsOlder || (target.Process is { IsOlder: true } there && there.NetworkAddress == state.DataAddress);
        PgMessage copy = WireCopy.Of(message, isOlder);
        OsdId from = machine.Id;
        world.Network.Send(machine.Address, target.Address, () => target.Run(() => target.Process!.MessageReceived(from, copy)));
        if (random.Chance(GhostShare))
        {
            world.Events.After(random.Between(100_000, GhostMaxUs), () => target.Run(() => target.Process!.GhostReceived(from, copy)));
        }
    }

    public void Answer(SimClient client, OsdOpReply reply)
    {
        if (shard.Roster.Map is { } map)
        {
            world.Rights.OnAnswer(machine.Id, map, client, reply);
        }

        world.Network.Send(machine.Address, client.Address, () => client.ReplyReceived(reply));
    }

    public void DropClientOp(SimClient client, Cairn.Objects.RequestId id, Epoch epoch) =>
        world.Network.Send(machine.Address, client.Address, () => client.OpDropped(machine.Id, id, epoch));

    private void CarryOut(PgHost host, PgEffect effect)
    {
        PgId pg = host.Group.Id;
        switch (effect)
        {
            case Send s:
                if (s.Message is Pull or Push && host.Group.Core is { IsPrimary: true, Progress.IsReserved: false })
                {
                    world.Coverage.Count("path", "recovery ahead of the queue: a client waits");
                }

                if (s.Message is PgRemove)
                {
                    world.Peering.OnRemoveOrdered(world, machine, host.Group, s.To);
                }

                SendTo(s.To, s.Message);
                break;
            case ReplyToClient s:
                if (s.Reply.Status == OpStatus.Blocklisted)
                {
                    world.Coverage.Count("path", "refused, since its client was banned while it waited");
                }

                if (s.Reply.Status == OpStatus.PermissionDenied)
                {
                    world.Coverage.Count("path", "refused, since its client lost the right while it waited");
                }

                Answer(world.Clients[(int)s.ConnectionToken], s.Reply);
                break;
            case DropClientOp s:
                DropClientOp(world.Clients[(int)s.ConnectionToken], s.Id, s.MapEpoch);
                break;
            case Persist s:
                machine.Disk.Submit(s.Collection ?? pg, s.Transaction, () => process.Post(pg, new Persisted(s.Token)));
                break;
            case ReadData s:
                machine.Disk.Read(
                    pg, s.Object, s.Offset, (ulong)s.Length, (data, error) => process.Post(pg, new DataRead(s.Token, data, error)));
                break;
            case RequestUpThru s:
                Epoch aliveFrom = process.UpFrom;
                world.Network.Send(machine.Address, Address.Monitor, () => world.Monitor.UpThruRequested(machine.Id, aliveFrom, s.Epoch));
                break;
            case RequestPgTemp s:
                Epoch upFrom = process.UpFrom;
                world.Network.Send(machine.Address, Address.Monitor, () => world.Monitor.PgTempRequested(machine.Id, upFrom, pg, s.Acting));
                break;
            case RequestReservation s:
                process.Reservations.Request(pg, s.Side, s.Priority);
                break;
            case ReleaseReservation s:
                process.Reservations.Release(pg, s.Side);
                break;
            case WakeAt s:
                shard.PlanWake(host, s.MonotonicMs);
                break;
            case PublishStats s:
                world.Report(s.Stats);
                break;
            case PgsSplit s:
                world.Coverage.Count("path", "split");
                shard.Roster.OnSplit(s);
                break;
            case SplitCompleted s:
                foreach (PgId child in s.Children)
                {
                    process.Post(child, new SplitDurable());
                }

                break;
            case PgRemoved:
                shard.Roster.OnRemoved(host);
                break;
            case PgEvent s:
                world.Coverage.Count("event", CoverageCounts.WithoutNumbers(s.Text));
                world.Trace($"{machine.Id} pg {pg}: {s.Text}");
                break;
            default:
                throw new InvariantException($"the simulated shell does not know the effect {effect.GetType().Name}");
        }
    }
}
