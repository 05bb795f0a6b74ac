using Cairn.Common;
using Cairn.Maps.Monitors;
using Cairn.Provisioning.Hosts;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Monitors;

/// <summary>Creates, joins and starts the monitor of a host.</summary>
internal static class MonitorPlanner
{
    private const int Port = 3300;
    private const int RaftPort = 3301;

    public static ProvisioningPlan Plan(CreateCluster goal, HostState host)
    {
        ProvisioningPlan? refusal = CheckName(goal.Name) ?? CheckOptions(goal) ?? CheckDirectory(goal.Name, host);
        if (refusal is not null)
        {
            return refusal;
        }

        return host.Config is null ? BeginCluster(goal, host) : ContinueCluster(goal, host, host.Config);
    }

    public static ProvisioningPlan Plan(JoinMonitor goal, HostState host)
    {
        string? address = goal.Address ?? host.AddressTowardMonitors;
        if (address is null)
        {
            return AddressText.RefuseWithoutRoute();
        }

        if (!AddressText.IsValid(address))
        {
            return Refuse(ErrorCode.InvalidArgument, $"invalid --address '{address}': expected an IP address");
        }

        ProvisioningPlan? refusal = CheckName(goal.Name) ?? CheckDirectory(goal.Name, host);
        if (refusal is not null)
        {
            return refusal;
        }

        if (host.Map is null)
        {
            return NeedsMap;
        }

        // An existing certificate may have been revoked, or issued by a CA that has since been rotated.
        string advice =
            $"run 'cairn host add {goal.Name} --monitor' as the administrator, and then the command that it prints";
        MonitorEntry monitor = CreateEntry(goal.Name, address);
        MonitorMap monitors = host.Map.Monitors;
        return Do(
                new Step.IssueCertificate(EntityName.Monitor(goal.Name), KeepsOld: true, advice),
                new Step.WriteConfig(AddToConfig(host.Config!, monitor, monitors)),
                new Step.RegisterMonitor(
                    goal.Name,
                    monitor.Address,
                    IsMember: monitors.FindMember(goal.Name) is not null
                )
            )
            .Then(new RunMonitor(goal.Name));
    }

    public static ProvisioningPlan Plan(RunMonitor goal, HostState host)
    {
        string name = goal.Name;
        ProvisioningPlan? refusal = CheckName(name) ?? CheckIsConfigured(name, host) ?? CheckDirectory(name, host);
        if (refusal is not null)
        {
            return refusal;
        }

        List<Step> steps = PlanDirectory(name, host, isNewCluster: host.ClusterIntent == host.Fsid);

        // The intent ends before the first start. Otherwise a monitor that later loses its directory would create a
        // second, empty cluster with the same ID.
        if (host.ClusterIntent is not null)
        {
            steps.Add(new Step.DeleteClusterIntent());
        }

        // A monitor whose data has been removed would fail at every boot.
        IEnumerable<string> withData = host.MonitorDirectories.Select(static directory => directory.Name).Append(name);
        steps.AddRange(host.EnabledMonitors.Except(withData).Select(static other => new Step.DisableMonitor(other)));
        steps.Add(new Step.StartMonitor(name));
        steps.Add(new Step.Report($"mon.{name} is running."));
        return Do(steps);
    }

    public static ProvisioningPlan Plan(PrepareMonitor goal, HostState host) =>
        CheckName(goal.Name)
        ?? CheckIsConfigured(goal.Name, host)
        ?? CheckDirectory(goal.Name, host)
        ?? Do(PlanDirectory(goal.Name, host, goal.IsNewCluster));

    private static ProvisioningPlan BeginCluster(CreateCluster goal, HostState host)
    {
        if (!goal.Monitors.Any(monitor => monitor.Name == goal.Name))
        {
            return Refuse(ErrorCode.InvalidArgument, $"mon.{goal.Name} is not among the monitors of the new cluster");
        }

        if (host.KeyFiles is not null)
        {
            return Refuse(
                ErrorCode.AlreadyExists,
                $"cannot create a cluster: {host.KeyDirectory} already exists and may contain the keys of another "
                    + "cluster; move it elsewhere first"
            );
        }

        ConfigText config = CreateConfig(goal, host.NewUuid);
        return Do(new Step.SaveClusterIntent(host.NewUuid), new Step.WriteConfig(config)).Then(goal);
    }

    /// <summary>Continues with the cluster that this command has begun, in this run or in an earlier one.</summary>
    private static ProvisioningPlan ContinueCluster(CreateCluster goal, HostState host, ConfigText config)
    {
        bool isBeingCreated = host.ClusterIntent == host.Fsid;
        bool hasSameMonitors =
            config.HasSection($"mon.{goal.Name}")
            && goal.Monitors.All(m =>
                config.GetOption($"mon.{m.Name}", "mon_addr") == AddressText.WithPort(m.Address, Port)
            );
        if (!hasSameMonitors || !(isBeingCreated || host.HasKey("ca")))
        {
            return Refuse(
                ErrorCode.AlreadyExists,
                $"cannot create a cluster: this host already belongs to the cluster in {host.ConfigPath}"
            );
        }

        if (goal.Mode is not null && goal.Mode != config.GetOption("global", "ms_mode"))
        {
            return Refuse(ErrorCode.AlreadyExists, $"{host.ConfigPath} already has a different ms_mode");
        }

        RunMonitor run = new(goal.Name);
        if (host.KeyFiles is not null)
        {
            return Pursue(run);
        }

        return Do(new Step.CreateClusterKeys(host.Fsid, [.. config.ListMonitors()])).Then(run);
    }

    private static ConfigText CreateConfig(CreateCluster goal, Guid fsid)
    {
        MonitorEntry[] monitors =
        [
            .. goal.Monitors.Select(static monitor => CreateEntry(monitor.Name, monitor.Address)),
        ];
        ConfigText config = new(
            $"""
            [global]
            fsid = {fsid}
            mon_host = {string.Join(',', monitors.Select(static monitor => monitor.Address))}
            ms_mode = {goal.Mode ?? "secure"}

            [mon]
            mon_data = /var/lib/cairn/mon/$name

            [osd]
            osd_data = /var/lib/cairn/osd/$name
            """
        );
        return monitors.Aggregate(config, WithMonitor);
    }

    private static ConfigText AddToConfig(ConfigText config, MonitorEntry monitor, MonitorMap monitors)
    {
        // A file from a token lists no monitors, and a monitor that finds only itself there assumes that it is alone.
        foreach (MonitorEntry member in monitors.Members.Where(member => !config.HasSection($"mon.{member.Name}")))
        {
            config = WithMonitor(config, member);
        }

        // The monitor's own section is replaced, because the file may have been copied from its previous host.
        return WithMonitor(config, monitor).WithMonitorEndpoint(monitor.Address);
    }

    private static ConfigText WithMonitor(ConfigText config, MonitorEntry monitor) =>
        config.WithSection(
            $"mon.{monitor.Name}",
            [new("mon_addr", monitor.Address), new("mon_raft_addr", monitor.RaftAddress)]
        );

    private static MonitorEntry CreateEntry(string name, string address) =>
        new(name, AddressText.WithPort(address, Port), AddressText.WithPort(address, RaftPort));

    private static List<Step> PlanDirectory(string name, HostState host, bool isNewCluster)
    {
        bool hasDirectory = FindDirectory(name, host) is not null;
        return hasDirectory ? [] : [new Step.CreateMonitorDirectory(name, isNewCluster)];
    }

    private static MonitorData? FindDirectory(string name, HostState host) =>
        host.MonitorDirectories.FirstOrDefault(directory => directory.Name == name && directory.Fsid is not null);

    private static ProvisioningPlan? CheckDirectory(string name, HostState host)
    {
        MonitorData? directory = FindDirectory(name, host);
        if (directory is null || directory.Fsid == host.Fsid)
        {
            return null;
        }

        return Refuse(
            ErrorCode.WrongCluster,
            $"{directory.Path} belongs to a different cluster; move it elsewhere first"
        );
    }

    private static ProvisioningPlan? CheckName(string name)
    {
        if (HostRequest.IsValidName(name))
        {
            return null;
        }

        return Refuse(
            ErrorCode.InvalidName,
            $"invalid monitor name '{name}': expected lowercase letters, digits and hyphens, for example 'a'"
        );
    }

    private static ProvisioningPlan? CheckOptions(CreateCluster goal)
    {
        if (goal.Mode is not (null or "crc" or "secure"))
        {
            return Refuse(ErrorCode.InvalidArgument, $"invalid --mode '{goal.Mode}': expected crc or secure");
        }

        foreach (NewMonitor monitor in goal.Monitors)
        {
            bool isUnique = goal.Monitors.Count(other => other.Name == monitor.Name) == 1;
            if (!isUnique || !HostRequest.IsValidName(monitor.Name) || !AddressText.IsValid(monitor.Address))
            {
                return Refuse(
                    ErrorCode.InvalidArgument,
                    $"invalid monitor '{monitor.Name}={monitor.Address}': expected a unique NAME=IP_ADDRESS"
                );
            }
        }

        return null;
    }

    private static ProvisioningPlan? CheckIsConfigured(string name, HostState host)
    {
        if (!host.Config!.HasSection($"mon.{name}"))
        {
            return Refuse(
                ErrorCode.MonitorNotFound,
                $"{host.ConfigPath} has no [mon.{name}] section; "
                    + $"to add this host as a new monitor, run 'cairn-bootstrap-mon --id {name} --address ADDRESS'"
            );
        }

        if (!host.HasKey($"mon.{name}"))
        {
            return Refuse(
                ErrorCode.FileNotFound,
                $"{host.KeyDirectory}/mon.{name}.key does not exist; "
                    + $"run 'cairn host add {name} --monitor' as the administrator"
            );
        }

        return null;
    }
}
