using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Monitors;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Hosts;

/// <summary>Joins a new or reinstalled host to a cluster.</summary>
internal static class JoinPlanner
{
    public static ProvisioningPlan Plan(JoinCluster goal, HostState host)
    {
        HostRequest request = goal.Host;
        ProvisioningPlan? refusal = request.Check(peers: [], host);
        if (refusal is not null)
        {
            return refusal;
        }

        if (host.Join is not JoinRecord join || join.TokenHash != goal.Token.Hash)
        {
            return Do(new Step.RedeemToken(goal.Token, request.Name)).Then(goal);
        }

        // Redeeming a token revokes the earlier keys of the host's daemons, which a running daemon would keep using.
        EntityName[] daemons = [.. join.Daemons.Select(EntityName.Parse)];
        if (!join.IsComplete)
        {
            IEnumerable<Step> stops = daemons.Select(static daemon => new Step.StopDaemon(daemon));
            return Do([.. stops, new Step.CompleteJoin(join with { IsComplete = true })]).Then(goal);
        }

        List<Goal> goals = [];
        if (daemons.Contains(EntityName.Monitor(request.Name)))
        {
            goals.Add(new JoinMonitor(request.Name, request.Address));
        }

        if (daemons.Any(static daemon => daemon.IsOsd))
        {
            goals.Add(new ActivateAllDisks(request.Osd) { IsPartOfJoin = true });
        }

        goals.AddRange(request.ListDiskGoals());
        return Pursue(new IndependentGoals([.. goals]), new ReportJoin(request.Name));
    }

    public static ProvisioningPlan Plan(ReportJoin goal, HostState host)
    {
        IEnumerable<EntityName> osds = host.Join!.Daemons.Select(EntityName.Parse).Where(static daemon => daemon.IsOsd);
        int[] stopped =
        [
            .. osds.Select(static osd => int.Parse(osd.Id, CultureInfo.InvariantCulture)).Except(host.RunningOsds),
        ];
        if (stopped.Length > 0 && host.Map is null)
        {
            return NeedsMap;
        }

        IEnumerable<int> missing = stopped.Where(id => host.Map!.FindOsd(id) is { Up: false, Destroyed: false });
        IEnumerable<string> advice = missing.Select(id => AdviseOnMissingOsd(id, goal.Host, host.Map!));
        IEnumerable<string> messages = advice.Append(
            $"{goal.Host} has joined the cluster. Run 'cairn status' to check it."
        );
        return Do(messages.Select(static message => new Step.Report(message)));
    }

    private static string AdviseOnMissingOsd(int id, string host, OsdMap map)
    {
        // Retiring an OSD needs a place for its data, which on a small cluster only the same host can offer.
        bool hasOtherOsd = map.ListIds().Any(other => map.IsOnHost(other, host) && map.FindOsd(other)!.Up);
        string ifLost = hasOtherOsd
            ? $"run 'cairn osd retire {id}' as the administrator"
            : $"run 'cairn osd replace {id}' as the administrator, and then 'cairn-bootstrap-osd --id {id} --block DISK' here";
        return $"osd.{id} belongs to {host}, but was not found on its disks.\n"
            + "  If its disk still exists, attach or mount it, and run 'cairn-bootstrap-osd --activate', "
            + "with '--data DIR' if it is in a directory.\n"
            + $"  If its disk is lost, {ifLost}.";
    }
}
