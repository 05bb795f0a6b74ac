using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;
using Cairn.Provisioning.Monitors;

namespace Cairn.Provisioning;

/// <summary>Maps a goal and the observed state of a host to a plan.</summary>
public static class ProvisioningPlanner
{
    public static ProvisioningPlan Plan(Goal goal, HostState host)
    {
        bool worksWithoutCluster = goal is StartCluster or CreateCluster or JoinCluster or WipeDisk { IsForced: true };
        if (host.Config is null && !worksWithoutCluster)
        {
            return ProvisioningPlan.Refuse(
                ErrorCode.ConfigUnreadable,
                $"{host.ConfigPath} does not exist; run 'cairn-bootstrap --new' to start a cluster, or run "
                    + "'cairn host add HOST' as the administrator, and then the command that it prints"
            );
        }

        return goal switch
        {
            PrepareDisk prepare => PreparationPlanner.Plan(prepare, host),
            PrepareFreeDisks free => PreparationPlanner.Plan(free, host),
            PrepareListedDisk listed => ListedDiskPlanner.Plan(listed, host),
            FormatDisk format => CreationPlanner.Plan(format, host),
            UndoCreation undo => CreationPlanner.Plan(undo, host),
            ActivateDisk activate => ActivationPlanner.Plan(activate, host),
            ActivateAllDisks all => ActivationPlanner.Plan(all, host),
            WipeDisk wipe => WipePlanner.Plan(wipe, host),
            CreateCluster create => MonitorPlanner.Plan(create, host),
            JoinMonitor join => MonitorPlanner.Plan(join, host),
            RunMonitor run => MonitorPlanner.Plan(run, host),
            PrepareMonitor prepare => MonitorPlanner.Plan(prepare, host),
            StartCluster start => NewClusterPlanner.Plan(start, host),
            ConfigureCluster configure => NewClusterPlanner.Plan(configure, host),
            ReportNewCluster report => NewClusterPlanner.Plan(report, host),
            JoinCluster join => JoinPlanner.Plan(join, host),
            ReportJoin report => JoinPlanner.Plan(report, host),
            _ => throw new ArgumentException($"{goal.GetType().Name} has no planner", nameof(goal)),
        };
    }
}
