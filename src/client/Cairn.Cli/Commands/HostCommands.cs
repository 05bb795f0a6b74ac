using Cairn.Admin.Hosts;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn host`.</summary>
internal static class HostCommands
{
    private static Parameter<string> Host => Text("host", "Host name, as shown by 'cairn host ls'.");

    private static Command Add =>
        Define(
            "add",
            "Prepare new or reinstalled hosts, and print the command with which each of them joins the cluster.",
            Texts("name", "Short host name, as printed by 'hostname -s' on that host."),
            Flag("--monitor", "Run a monitor on each host. A cluster should have three or five."),
            Texts("--pool NAME", "Allow the hosts to attach and serve the volumes of this pool. Can be repeated."),
            Values("--osd ID", "An OSD whose disk has been moved to the host. Can be repeated.", static ids =>
                ids.Select(static id => int.TryParse(id, out int n) ? n : throw Invalid("OSD ID", id, "a number"))
                    .ToArray()
            ),
            Duration("--ttl", "Lifetime of the tokens. Default: 1h.", "1h"),
            Confirm("Proceed even if a host has volumes open. Joining revokes the key with which they were opened."),
            (cli, hosts, monitor, pools, osds, ttl, confirm) =>
                cli.ShowAsync(
                    cli.Admin.Hosts.AddAsync(
                        hosts,
                        new()
                        {
                            Monitor = monitor,
                            Pools = pools,
                            MovedOsds = osds,
                            Lifetime = ttl,
                            Confirm = confirm,
                        },
                        cli.Token
                    ),
                    tokens =>
                        tokens.SelectMany(t =>
                            new[]
                            {
                                $"On {t.Host}, run this as root within {FormatDuration(ttl)}"
                                    + (
                                        t.Daemons.Count > 0 ? $" (it also starts {string.Join(", ", t.Daemons)}):" : ":"
                                    ),
                                $"  cairn-bootstrap --join <<<{t.Token}",
                            }
                        )
                )
        );

    public static Command Create() =>
        Group(
            "host",
            "Manage OSD hosts: add them, list their disks, put them into maintenance mode or remove them.",
            Add,
            Define(
                "grant",
                "Allow a host to attach and serve the volumes of a pool.",
                Host,
                Text("pool", "Pool name."),
                (cli, host, pool) => cli.ShowAsync(cli.Admin.Hosts.GrantPoolAsync(host, pool, cli.Token))
            ),
            Define(
                "revoke",
                "Lock out a stolen host: revoke the certificates of its client, its OSDs and its monitor.",
                Host,
                Confirm("Confirm that the host's daemons are disconnected immediately."),
                (cli, host, confirm) => cli.ShowAsync(cli.Admin.Hosts.RevokeAsync(host, confirm, cli.Token))
            ),
            Define("ls", "List hosts.", cli =>
                cli.ShowAsync(cli.Admin.Hosts.ListAsync(cli.Token), static hosts =>
                    TextTable.Format("HOST|>UP|>IN|>SIZE|>USED|STATE|OSDS", hosts, static h => [
                            h.Host,
                            h.Up,
                            h.In,
                            FormatBytes(h.CapacityBytes),
                            FormatBytes(h.UsedBytes),
                            h.Maintenance ? "maintenance"
                            : h.NoOut.Count > 0 ? "noout"
                            : "",
                            string.Join(',', h.Osds),
                        ])
                )
            ),
            Define(
                "disks",
                "List the disks of all OSD hosts, and show whether each disk is in use or available.",
                Texts("host", "Show only these hosts.").Optional(),
                Flag("--free", "Show only disks that are available for a new OSD."),
                async (cli, hosts, free) =>
                {
                    DiskListing listing = await cli.Admin.Hosts.ListDisksAsync(hosts!, cli.Token);
                    listing.Problems.ToList().ForEach(cli.Notify);
                    cli.HasFailed = listing.Problems.Count > 0;
                    await cli.Show<IReadOnlyList<DiskInfo>>(
                        [.. listing.Disks.Where(d => d.Free || !free)],
                        static disks =>
                            TextTable.Format("HOST|DISK|>SIZE|CLASS|MODEL|SERIAL|USE", disks, static d =>
                                [
                                    d.Host,
                                    d.Path,
                                    FormatBytes(d.Bytes),
                                    d.DeviceClass,
                                    d.Model,
                                    d.Serial,
                                    d.Free ? "free" : d.Use,
                                ]
                            )
                    );
                }
            ),
            Group(
                "maintenance",
                "Manage maintenance mode, which allows a host to be taken offline without triggering rebalancing.",
                Define(
                    "enter",
                    "Put a host into maintenance mode: check that it can be shut down safely, and prevent its OSDs from being marked out.",
                    Host,
                    Force("Proceed even if PGs would become inactive or the monitors would lose quorum."),
                    (cli, host, force) =>
                        cli.ShowAsync(cli.Admin.Hosts.EnterMaintenanceAsync(host, force, cli.Token), _ =>
                            [
                                $"{host} is in maintenance mode and can be shut down; when it is back online, run 'cairn host maintenance exit "
                                    + $"{host}'",
                            ]
                        )
                ),
                Define(
                    "exit",
                    "Take a host out of maintenance mode after its OSDs are back up.",
                    Host,
                    Force(
                        "Proceed even if some of the host's OSDs are down. Those OSDs will be marked out and their data recovered on "
                            + "other OSDs."
                    ),
                    (cli, host, force) => cli.ShowAsync(cli.Admin.Hosts.ExitMaintenanceAsync(host, force, cli.Token))
                )
            ),
            Define(
                "rm",
                "Drain a host's OSDs, stop and remove them when it is safe to do so, and remove the host from the CRUSH map.",
                Host,
                OperationCommands.Wait,
                (cli, host, timeout) =>
                    OperationCommands.RunAsync(cli, cli.Admin.Operations.RemoveHostAsync(host, cli.Token), timeout)
            )
        );
}
