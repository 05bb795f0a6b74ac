using Cairn.Provisioning.Monitors;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Hosts;

/// <summary>Sets up the first host of a cluster.</summary>
internal static class NewClusterPlanner
{
    public static ProvisioningPlan Plan(StartCluster goal, HostState host)
    {
        HostRequest request = goal.Host;
        ProvisioningPlan? refusal = request.Check(goal.Peers, host);
        if (refusal is not null)
        {
            return refusal;
        }

        if (goal.Peers.Contains(request.Name))
        {
            return Refuse(ErrorCode.InvalidArgument, $"--peers must not include this host, {request.Name}");
        }

        // A repeated command continues with the address that the first run has chosen.
        string? address = request.Address ?? FindOnlyAddress(host);
        if (address is null && host.Config is null)
        {
            return Refuse(
                ErrorCode.InvalidArgument,
                "specify the address that the other hosts will use with --address; "
                    + $"this host has: {string.Join(' ', host.Addresses)}"
            );
        }

        NewMonitor[] monitors = host.Config is null ? [new NewMonitor(request.Name, address!)] : [];
        return Pursue(
            new CreateCluster(request.Name, [.. monitors], goal.Mode),
            new ConfigureCluster(goal),
            new IndependentGoals([.. request.ListDiskGoals()]),
            new ReportNewCluster(goal)
        );
    }

    public static ProvisioningPlan Plan(ConfigureCluster goal, HostState host)
    {
        if (host.Map is null)
        {
            return NeedsMap;
        }

        // Once the cluster has a mode, a wrong ms_mode on some host cannot weaken its connections. If the host already
        // has OSDs, this is a repeated run, which must not undo a later change of the mode.
        List<Step> steps = [];
        bool isRepeated = host.Config!.ListOsds().Any();
        if (!isRepeated)
        {
            steps.Add(new Step.SetConnectionMode(IsSecure: host.Config.GetOption("global", "ms_mode") != "crc"));
        }

        StartCluster cluster = goal.Cluster;
        if (cluster.Encrypts && host.Map.Encryption.RecoveryKey.IsEmpty)
        {
            steps.Add(new Step.CreateRecoveryKey());
        }

        if (cluster.Encrypts)
        {
            steps.Add(new Step.EncryptByDefault());
        }

        // Another token would revoke the keys with which volumes are open, or with which an OSD is just starting.
        string name = cluster.Host.Name;
        if (isRepeated && host.HasKey($"client.{name}"))
        {
            steps.AddRange(cluster.Pools.Select(pool => new Step.GrantPool(name, pool)));
        }
        else
        {
            steps.Add(new Step.EnrollHost(name, cluster.Pools));
        }

        return Do(steps);
    }

    public static ProvisioningPlan Plan(ReportNewCluster goal, HostState host)
    {
        StartCluster cluster = goal.Cluster;
        Step running = new Step.Report(
            $"The cluster is running. Back up {host.KeyDirectory}/ca.key now: this is its only copy, "
                + "and no host can join without it."
        );
        if (!cluster.Peers.IsEmpty)
        {
            return Do(running, new Step.InvitePeers(cluster.Peers, cluster.Pools, FormatJoinCommand(cluster.Host)));
        }

        return Do(running, new Step.ReportRedundancy(cluster.Host.Name));
    }

    /// <summary>The host must have exactly one address, or the choice would be a guess. IPv4 is preferred.</summary>
    private static string? FindOnlyAddress(HostState host)
    {
        string[] ipv4 = [.. host.Addresses.Where(static address => !AddressText.IsIPv6(address))];
        string[] candidates = ipv4.Length > 0 ? ipv4 : [.. host.Addresses];
        return candidates.Length == 1 ? candidates[0] : null;
    }

    /// <summary>The peers get the same disk options as this host.</summary>
    private static string FormatJoinCommand(HostRequest host)
    {
        List<string> words = ["cairn-bootstrap --join"];
        words.AddRange(host.Devices.Select(static device => $"--block {QuoteForShell(device)}"));
        words.AddRange(host.Directories.Select(static directory => $"--data {QuoteForShell(directory)}"));
        if (host.UsesAllDisks)
        {
            words.Add("--all");
        }

        return string.Join(' ', words);
    }

    private static string QuoteForShell(string word)
    {
        bool isPlain = word.All(static c => char.IsAsciiLetterOrDigit(c) || c is '/' or '.' or '_' or '-' or ':');
        return isPlain ? word : $"'{word.Replace("'", @"'\''", StringComparison.Ordinal)}'";
    }
}
