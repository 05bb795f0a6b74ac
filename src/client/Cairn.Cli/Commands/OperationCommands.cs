using Cairn.Admin.Operations;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn operation`, and the commands that start long operations.</summary>
internal static class OperationCommands
{
    public static Command[] OnOsds =>
        [
            Define(
                "drain",
                "Move all data off OSDs in preparation for removal. Removing a drained OSD causes no rebalancing.",
                OsdSelection,
                Force(
                    "Proceed even if the remaining OSDs do not have enough free space, or if PGs would become undersized."
                ),
                (cli, osds, force) =>
                    cli.ShowAsync(cli.Admin.Operations.DrainAsync(osds, force, cli.Token), static o =>
                        [
                            $"draining {FormatOsds(o)}. Run 'cairn operation wait {o.Id}' to wait until all data has moved.",
                            "To stop and remove the OSDs once they are drained, run 'cairn osd retire' or 'cairn host rm'.",
                            $"To undo the drain, run 'cairn operation cancel {o.Id}'.",
                        ]
                    )
            ),
            Define(
                "replace",
                "Prepare an OSD for disk replacement: drain it, then stop and destroy it when it is safe to do so. The OSD ID is kept.",
                Osd,
                Flag("--now", "Do not drain the OSD first. Its PGs are degraded until the new disk is backfilled."),
                Wait,
                (cli, osd, now, timeout) =>
                    RunAsync(cli, cli.Admin.Operations.ReplaceAsync(osd, now, cli.Token), timeout)
            ),
            Define(
                "retire",
                "Drain OSDs, then stop and remove them when it is safe to do so. Data is rebalanced only once.",
                OsdSelection,
                Wait,
                (cli, osds, timeout) => RunAsync(cli, cli.Admin.Operations.RetireAsync(osds, cli.Token), timeout)
            ),
        ];

    /// <summary>The time to wait for an operation: zero for no limit, or null for not at all.</summary>
    public static Parameter<TimeSpan?> Wait
    {
        get
        {
            (Parameter<TimeSpan> timeout, Parameter<bool> noWait) = (
                Timeout,
                Flag("--no-wait", "Return as soon as the operation has started.")
            );
            return Combine<TimeSpan?>([timeout, noWait], cli => noWait.Get(cli) ? null : timeout.Get(cli));
        }
    }

    private static Parameter<TimeSpan> Timeout =>
        Duration("--timeout", "Maximum time to wait. The operation continues after a timeout or Ctrl-C.");

    private static Parameter<ulong> Id => Value<ulong>("id", "Operation ID from 'cairn operation ls'.");

    public static Command Create() =>
        Group(
            "operation",
            "Manage long operations, which the monitors run: draining, replacing and removing OSDs and hosts.",
            Define("ls", "List the operations in progress and the last 100 that have ended.", cli =>
                cli.ShowAsync(cli.Admin.Operations.ListAsync(cli.Token), static all =>
                    TextTable.Format(">ID|TYPE|TARGET|OWNER|STARTED|STATE|>PROGRESS|STATUS", all, static o =>
                        [
                            o.Id,
                            Invocation.GetName(o.Type),
                            o.Host.Length > 0 ? o.Host : string.Join(',', o.Osds.Select(static id => $"osd.{id}")),
                            o.Owner,
                            FormatTimestamp(o.StartedUnixMs),
                            Invocation.GetName(o.State),
                            $"{100 * o.Progress:0}%",
                            o.Status,
                        ]
                    )
                )
            ),
            Define("wait", "Wait until an operation has completed.", Id, Timeout, (cli, id, timeout) =>
                RunAsync(cli, cli.Admin.Operations.GetAsync(id, cli.Token), timeout)
            ),
            Define(
                "cancel",
                "Cancel an operation, or undo a completed drain, and restore the weights of its OSDs.",
                Id,
                Force(
                    "Proceed even if its OSDs have been asked to stop, or are down and would leave a PG without an OSD."
                ),
                (cli, id, force) => cli.ShowAsync(cli.Admin.Operations.CancelAsync(id, force, cli.Token))
            )
        );

    public static async Task RunAsync(Invocation cli, Task<OperationInfo> start, TimeSpan? timeout) =>
        await cli.ShowAsync(
            timeout is null ? start : cli.Admin.Operations.WaitAsync((await start).Id, timeout.Value, cli.Token),
            static o =>
                [
                    o.Type switch
                    {
                        _ when o.State != OperationState.Completed =>
                            $"operation {o.Id} is in progress; see 'cairn operation ls'",
                        OperationType.Replace =>
                            $"the disk of osd.{o.Osds[0]} can now be removed; after installing the new one, "
                                + $"run 'cairn-bootstrap-osd --id {o.Osds[0]} ...' on its host",
                        OperationType.Retire =>
                            $"removed {FormatOsds(o)}; to wipe the disks, run 'cairn-zap-disk DISK' on their hosts",
                        OperationType.RemoveHost =>
                            $"removed host {o.Host}; it can now be shut down. To wipe its disks, run 'cairn-zap-disk DISK' on the host",
                        _ => $"operation {o.Id} has completed",
                    },
                ]
        );

    private static string FormatOsds(OperationInfo operation) =>
        string.Join(", ", operation.Osds.Select(static id => $"osd.{id}"));
}
