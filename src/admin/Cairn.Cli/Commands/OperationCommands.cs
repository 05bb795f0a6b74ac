using Cairn.Admin.Operations;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn operation`, and the commands that start long operations.</summary>
internal static class OperationCommands
{
    public static Command[] OnOsds => [DefineDrain(), DefineReplace(), DefineRetire()];

    /// <summary>The time to wait for an operation: zero for no limit, or null for not at all.</summary>
    public static Parameter<TimeSpan?> Wait
    {
        get
        {
            Parameter<TimeSpan> timeout = Timeout;
            Parameter<bool> noWait = Flag("--no-wait", "Return as soon as the operation has started.");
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
            DefineList(),
            DefineWait(),
            DefineCancel()
        );

    /// <summary>Waits until an operation has completed, unless the timeout is null, and prints its state.</summary>
    public static async Task RunAsync(Invocation cli, Task<OperationInfo> start, TimeSpan? timeout)
    {
        OperationInfo operation = await start;
        if (timeout is not null)
        {
            operation = await cli.Admin.Operations.WaitAsync(operation.Id, timeout.Value, cli.Token);
        }

        await cli.Show(operation, static result => [FormatResult(result)]);
    }

    private static Command DefineDrain() =>
        Define(
            "drain",
            "Move all data off OSDs in preparation for removal. Removing a drained OSD causes no rebalancing.",
            OsdSelection,
            Force(
                "Proceed even if the remaining OSDs do not have enough free space, or if PGs would become undersized."
            ),
            (cli, osds, force) => cli.ShowAsync(cli.Admin.Operations.DrainAsync(osds, force, cli.Token), FormatDrain)
        );

    private static Command DefineReplace() =>
        Define(
            "replace",
            "Prepare an OSD for disk replacement: drain it, then stop and destroy it when it is safe to do so. "
                + "The OSD ID is kept.",
            Osd,
            Flag("--now", "Do not drain the OSD first. Its PGs are degraded until the new disk is backfilled."),
            Wait,
            (cli, osd, now, timeout) => RunAsync(cli, cli.Admin.Operations.ReplaceAsync(osd, now, cli.Token), timeout)
        );

    private static Command DefineRetire() =>
        Define(
            "retire",
            "Drain OSDs, then stop and remove them when it is safe to do so. Data is rebalanced only once.",
            OsdSelection,
            Wait,
            (cli, osds, timeout) => RunAsync(cli, cli.Admin.Operations.RetireAsync(osds, cli.Token), timeout)
        );

    private static Command DefineList() =>
        Define("ls", "List the operations in progress and the last 100 that have ended.", cli =>
            cli.ShowAsync(cli.Admin.Operations.ListAsync(cli.Token), FormatOperations)
        );

    private static Command DefineWait() =>
        Define("wait", "Wait until an operation has completed.", Id, Timeout, (cli, id, timeout) =>
            RunAsync(cli, cli.Admin.Operations.GetAsync(id, cli.Token), timeout)
        );

    private static Command DefineCancel() =>
        Define(
            "cancel",
            "Cancel an operation, or undo a completed drain, and restore the weights of its OSDs.",
            Id,
            Force("Proceed even if its OSDs have been asked to stop, or are down and would leave a PG without an OSD."),
            (cli, id, force) => cli.ShowAsync(cli.Admin.Operations.CancelAsync(id, force, cli.Token))
        );

    private static IEnumerable<string> FormatDrain(OperationInfo drain) =>
        [
            $"draining {FormatOsds(drain)}. Run 'cairn operation wait {drain.Id}' to wait until all data has moved.",
            "To stop and remove the OSDs once they are drained, run 'cairn osd retire' or 'cairn host rm'.",
            $"To undo the drain, run 'cairn operation cancel {drain.Id}'.",
        ];

    private static IEnumerable<string> FormatOperations(IReadOnlyList<OperationInfo> operations) =>
        TextTable.Format(">ID|TYPE|TARGET|OWNER|STARTED|STATE|>PROGRESS|STATUS", operations, static operation =>
            [
                operation.Id,
                Invocation.GetName(operation.Type),
                FormatTarget(operation),
                operation.Owner,
                FormatTimestamp(operation.StartedUnixMs),
                Invocation.GetName(operation.State),
                $"{100 * operation.Progress:0}%",
                operation.Status,
            ]
        );

    private static string FormatTarget(OperationInfo operation) =>
        operation.Host.Length > 0 ? operation.Host : FormatOsds(operation, separator: ",");

    /// <summary>Describes the outcome of an operation, and what the user should do next.</summary>
    private static string FormatResult(OperationInfo operation)
    {
        if (operation.State != OperationState.Completed)
        {
            return $"operation {operation.Id} is in progress; see 'cairn operation ls'";
        }

        switch (operation.Type)
        {
            case OperationType.Replace:
                int osd = operation.Osds[0];
                return $"the disk of osd.{osd} can now be removed; after installing the new one, "
                    + $"run 'cairn-bootstrap-osd --id {osd} ...' on its host";

            case OperationType.Retire:
                return $"removed {FormatOsds(operation)}; to wipe the disks, run 'cairn-zap-disk DISK' on their hosts";

            case OperationType.RemoveHost:
                return $"removed host {operation.Host}; it can now be shut down. "
                    + "To wipe its disks, run 'cairn-zap-disk DISK' on the host";

            default:
                return $"operation {operation.Id} has completed";
        }
    }

    private static string FormatOsds(OperationInfo operation, string separator = ", ") =>
        string.Join(separator, operation.Osds.Select(static id => $"osd.{id}"));
}
