using Cairn.Admin.Hosts;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn host`.</summary>
internal static class HostCommands
{
    private static Parameter<string> Host => Text("host", "Host name, as shown by 'cairn host ls'.");

    public static Command Create() => Group(
        "host", "Manage OSD hosts: list their disks, put them into maintenance mode or remove them.",
        Define("ls", "List hosts.", cli => cli.ShowAsync(
            cli.Admin.Hosts.ListAsync(cli.Token),
            static hosts => TextTable.Format("HOST|>UP|>IN|>SIZE|>USED|STATE|OSDS", hosts, static h =>
            [
                h.Host, h.Up, h.In, FormatBytes(h.CapacityBytes), FormatBytes(h.UsedBytes),
                h.Maintenance ? "maintenance" : h.NoOut.Count > 0 ? "noout" : "", string.Join(',', h.Osds),
            ]))),
        Define(
            "disks", "List the disks of all OSD hosts, and show whether each disk is in use or available.",
            Texts("host", "Show only these hosts.").Optional(), Flag("--free", "Show only disks that are available for a new OSD."),
            async (cli, hosts, free) =>
            {
                DiskListing listing = await cli.Admin.Hosts.ListDisksAsync(hosts!, cli.Token);
                listing.Problems.ToList().ForEach(cli.Notify);
                cli.HasFailed = listing.Problems.Count > 0;
                await cli.Show<IReadOnlyList<DiskInfo>>([.. listing.Disks.Where(d => d.Free || !free)], static disks => TextTable.Format(
                    "HOST|DISK|>SIZE|CLASS|MODEL|SERIAL|USE", disks,
                    static d => [d.Host, d.Path, FormatBytes(d.Bytes), d.DeviceClass, d.Model, d.Serial, d.Free ? "free" : d.Use]));
            }),
        Group(
            "maintenance", "Manage maintenance mode, which allows a host to be taken offline without triggering rebalancing.",
            Define(
                "enter",
                "Put a host into maintenance mode: check that it can be shut down safely, and prevent its OSDs from being marked out.",
                Host, Force("Proceed even if PGs would become inactive or the monitors would lose quorum."),
                (cli, host, force) => cli.ShowAsync(
                    cli.Admin.Hosts.EnterMaintenanceAsync(host, force, cli.Token),
                    _ => [$"{host} is in maintenance mode and can be shut down; when it is back online, run 'cairn host maintenance exit "
                    + $"{host}'"])),
            Define(
                "exit", "Take a host out of maintenance mode after its OSDs are back up.",
                Host, Force("Proceed even if some of the host's OSDs are down. Those OSDs will be marked out and their data recovered on "
                    + "other OSDs."),
                (cli, host, force) => cli.ShowAsync(cli.Admin.Hosts.ExitMaintenanceAsync(host, force, cli.Token)))),
        Define(
            "rm", "Drain a host's OSDs, stop and remove them when it is safe to do so, and remove the host from the CRUSH map.",
            Host, OperationCommands.Wait,
            (cli, host, timeout) => OperationCommands.RunAsync(cli, cli.Admin.Operations.RemoveHostAsync(host, cli.Token), timeout)));
}
