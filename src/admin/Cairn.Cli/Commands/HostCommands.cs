using Cairn.Admin.Hosts;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn host`.</summary>
internal static class HostCommands
{
    private static Parameter<string> Host => Text("host", "Host name, as shown by 'cairn host ls'.");

    private static Parameter<HostJoinOptions> JoinOptions
    {
        get
        {
            var monitor = Flag(
                "--monitor",
                "Run a monitor on each host. A cluster should have three or five. Requires the CA key."
            );
            var pools = Texts(
                "--pool NAME",
                "Allow the hosts to attach and serve the volumes of this pool. Can be repeated."
            );
            var movedOsds = Values(
                "--osd ID",
                "An OSD whose disk has been moved to the host. Can be repeated.",
                static texts => Array.ConvertAll(texts, ParseOsdNumber)
            );
            var disks = Value<uint?>(
                "--disks",
                "Number of new OSDs that each host may create within a day. Default: 64."
            );
            var ttl = Duration("--ttl", "Lifetime of the tokens. Default: 1h.", "1h");
            var confirm = Confirm(
                "Proceed even if a host has volumes open. Joining revokes the key with which they were opened."
            );

            return Combine([monitor, pools, movedOsds, disks, ttl, confirm], cli => new HostJoinOptions
            {
                Monitor = monitor.Get(cli),
                Pools = pools.Get(cli),
                MovedOsds = movedOsds.Get(cli),
                Disks = disks.Get(cli) ?? HostJoinOptions.DefaultDisks,
                Lifetime = ttl.Get(cli),
                Confirm = confirm.Get(cli),
            });
        }
    }

    public static Command Create() =>
        Group(
            "host",
            "Manage OSD hosts: add them, list their disks, put them into maintenance mode or remove them.",
            ProvisioningCommands.DefineHostInit(),
            DefineAdd(),
            ProvisioningCommands.DefineHostJoin(),
            DefineAllowDisks(),
            DefineGrant(),
            DefineRevoke(),
            DefineList(),
            DefineDisks(),
            DefineMaintenanceGroup(),
            DefineRemove()
        );

    private static Command DefineAdd() =>
        Define(
            "add",
            "Prepare new or reinstalled hosts, and print the command with which each of them joins the cluster.",
            Texts("name", "Short host name, as printed by 'hostname -s' on that host."),
            JoinOptions,
            AddAsync
        );

    private static async Task AddAsync(Invocation cli, string[] hosts, HostJoinOptions options)
    {
        IReadOnlyList<HostToken> tokens = await cli.Admin.Hosts.AddAsync(hosts, options, cli.Token);
        await cli.Show(tokens, _ => FormatJoinInstructions(tokens, options.Lifetime));
    }

    private static IEnumerable<string> FormatJoinInstructions(IReadOnlyList<HostToken> tokens, TimeSpan lifetime) =>
        tokens.SelectMany(token => token.FormatInstructions("cairn-bootstrap --join", lifetime));

    private static int ParseOsdNumber(string text)
    {
        if (!int.TryParse(text, out int id))
        {
            throw Invalid("OSD ID", text, "a number");
        }

        return id;
    }

    private static Command DefineAllowDisks() =>
        Define(
            "allow-disks",
            "Allow a host to create new OSDs with its own key. This replaces its previous allowance.",
            Host,
            Value<uint>("count", "Number of new OSDs. Use 0 to withdraw the allowance."),
            Duration("--ttl", "Lifetime of the allowance. Default: 24h.", "24h"),
            (cli, host, count, ttl) => cli.ShowAsync(cli.Admin.Hosts.AllowDisksAsync(host, count, ttl, cli.Token))
        );

    private static Command DefineGrant() =>
        Define(
            "grant",
            "Allow a host to attach and serve the volumes of a pool.",
            Host,
            Text("pool", "Pool name."),
            (cli, host, pool) => cli.ShowAsync(cli.Admin.Hosts.GrantPoolAsync(host, pool, cli.Token))
        );

    private static Command DefineRevoke() =>
        Define(
            "revoke",
            "Lock out a stolen host: revoke the certificates of its client, its OSDs and its monitor, "
                + "and those that it has obtained.",
            Host,
            TimeOfTheft("Also revoke all keys that were obtained through the host's monitor since this time."),
            Confirm("Confirm that the host's daemons are disconnected immediately."),
            (cli, host, since, confirm) => cli.ShowAsync(cli.Admin.Hosts.RevokeAsync(host, confirm, since, cli.Token))
        );

    private static Command DefineList() =>
        Define("ls", "List hosts.", cli => cli.ShowAsync(cli.Admin.Hosts.ListAsync(cli.Token), FormatHosts));

    private static IEnumerable<string> FormatHosts(IReadOnlyList<HostInfo> hosts) =>
        TextTable.Format("HOST|>UP|>IN|>SIZE|>USED|ALLOWED|STATE|OSDS", hosts, static host =>
            [
                host.Host,
                host.Up,
                host.In,
                FormatBytes(host.CapacityBytes),
                FormatBytes(host.UsedBytes),
                FormatAllowance(host),
                FormatState(host),
                string.Join(',', host.Osds),
            ]
        );

    private static string FormatAllowance(HostInfo host)
    {
        if (host.AllowedDisks == 0)
        {
            return "";
        }

        double hours = Math.Ceiling(TimeSpan.FromMilliseconds(host.AllowanceRemainingMs).TotalHours);
        return $"{host.AllowedDisks} disk(s) within {hours}h";
    }

    private static string FormatState(HostInfo host)
    {
        if (host.Maintenance)
        {
            return "maintenance";
        }

        return host.NoOut.Count > 0 ? "noout" : "";
    }

    private static Command DefineDisks() =>
        Define(
            "disks",
            "List the disks of all OSD hosts, and show whether each disk is in use or available.",
            Texts("host", "Show only these hosts.").Optional(),
            Flag("--free", "Show only disks that are available for a new OSD."),
            ListDisksAsync
        );

    private static async Task ListDisksAsync(Invocation cli, string[]? hosts, bool onlyFree)
    {
        DiskListing listing = await cli.Admin.Hosts.ListDisksAsync(hosts!, cli.Token);
        foreach (string problem in listing.Problems)
        {
            cli.Notify(problem);
        }

        cli.HasFailed = listing.Problems.Count > 0;

        IReadOnlyList<DiskInfo> disks = [.. listing.Disks.Where(disk => disk.Free || !onlyFree)];
        await cli.Show(disks, FormatDisks);
    }

    private static IEnumerable<string> FormatDisks(IReadOnlyList<DiskInfo> disks) =>
        TextTable.Format("HOST|DISK|>SIZE|CLASS|MODEL|SERIAL|USE", disks, static disk =>
            [
                disk.Host,
                disk.Path,
                FormatBytes(disk.Bytes),
                disk.DeviceClass,
                disk.Model,
                disk.Serial,
                disk.Free ? "free" : disk.Use,
            ]
        );

    private static Command DefineMaintenanceGroup() =>
        Group(
            "maintenance",
            "Manage maintenance mode, which allows a host to be taken offline without triggering rebalancing.",
            DefineMaintenanceEnter(),
            DefineMaintenanceExit()
        );

    private static Command DefineMaintenanceEnter() =>
        Define(
            "enter",
            "Put a host into maintenance mode: check that it can be shut down safely, "
                + "and prevent its OSDs from being marked out.",
            Host,
            Force("Proceed even if PGs would become inactive or the monitors would lose quorum."),
            EnterMaintenanceAsync
        );

    private static Task EnterMaintenanceAsync(Invocation cli, string host, bool force)
    {
        string message =
            $"{host} is in maintenance mode and can be shut down; "
            + $"when it is back online, run 'cairn host maintenance exit {host}'";
        return cli.ShowAsync(cli.Admin.Hosts.EnterMaintenanceAsync(host, force, cli.Token), _ => [message]);
    }

    private static Command DefineMaintenanceExit() =>
        Define(
            "exit",
            "Take a host out of maintenance mode after its OSDs are back up.",
            Host,
            Force(
                "Proceed even if some of the host's OSDs are down. "
                    + "Those OSDs will be marked out and their data recovered on other OSDs."
            ),
            (cli, host, force) => cli.ShowAsync(cli.Admin.Hosts.ExitMaintenanceAsync(host, force, cli.Token))
        );

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Drain a host's OSDs, stop and remove them when it is safe to do so, "
                + "remove the host from the CRUSH map, and revoke its key.",
            Host,
            OperationCommands.Wait,
            (cli, host, timeout) =>
                OperationCommands.RunAsync(cli, cli.Admin.Operations.RemoveHostAsync(host, cli.Token), timeout)
        );
}
