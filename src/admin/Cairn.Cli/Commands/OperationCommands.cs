using Cairn.Admin.Operations;
using Cairn.Admin.Status;
using Cairn.Cli.Shell;
using Cairn.Client;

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
            Parameter<bool> noWait = NoWait;
            return Combine<TimeSpan?>([timeout, noWait], cli => noWait.Get(cli) ? null : timeout.Get(cli));
        }
    }

    public static Parameter<bool> NoWait =>
        Flag("--no-wait", "Return as soon as the operation has started. The cluster continues it.");

    private static Parameter<TimeSpan> Timeout =>
        Duration("--timeout", "Maximum time to wait. The operation continues after a timeout or Ctrl-C.");

    private static Parameter<ulong> Id => Value<ulong>("id", "Operation ID from 'cairn operation ls'.");

    private static Parameter<TransferFile?> ResumedFile
    {
        get
        {
            Parameter<string> from = LocalPath("--from FILE", "File or device that the import reads.");
            Parameter<string> to = LocalPath("--to FILE", "File or device that the export overwrites.");
            return Combine([from, to], cli => GetResumedFile(from.Get(cli), to.Get(cli)));
        }
    }

    public static Command Create() =>
        Group(
            "operation",
            "Manage long operations, such as drains, imports, restores, copies, moves and backups.",
            DefineList(),
            DefineInfo(),
            DefineWait(),
            DefineCancel(),
            DefineResume()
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

    /// <summary>Runs an operation in this process with a progress bar, or leaves it to the cluster.</summary>
    /// <param name="title">The title of the bar, or null for no bar.</param>
    /// <param name="show">Prints the result, if this process has completed the operation.</param>
    public static async Task RunAsync<T>(
        Invocation cli,
        string? title,
        StartedOperation<T> operation,
        bool noWait,
        Func<T, TransferView, Task> show
    )
    {
        ulong id = operation.Id;
        if (noWait && id != 0)
        {
            await operation.LeaveToClusterAsync();
            Warn();
            await RunAsync(cli, cli.Admin.Operations.GetAsync(id, cli.Token), timeout: null);
            return;
        }

        // The notice does not wait for the work to stop, because the process may be ended before that.
        await using CancellationTokenRegistration interruption = cli.Token.Register(NotifyIfItContinues);
        try
        {
            (T result, TransferView moved) = await TransferProgress.RunForResultAsync(cli, title, count =>
                operation.RunAsync(count, cli.Token)
            );
            await show(result, moved);
        }
        catch (CairnException e) when (e.Code == ErrorCode.OperationTakenOver.GetName())
        {
            cli.Notify($"another process has taken over operation {id}; waiting for it");
            await RunAsync(cli, cli.Admin.Operations.GetAsync(id, cli.Token), TimeSpan.Zero);
        }
        catch (OperationTimeoutException)
        {
            NotifyIfItContinues();
            throw;
        }

        void NotifyIfItContinues()
        {
            if (id != 0 && operation.HasSuccessor)
            {
                cli.Notify($"operation {id} continues; {FormatNextSteps(id)}");
                Warn();
            }
        }

        void Warn()
        {
            if (operation.WarningIfLeft is not null)
            {
                cli.Notify(operation.WarningIfLeft);
            }
        }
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
        Define(
            "ls",
            "List the unfinished operations and the last 20 that have ended.",
            Flag(
                "--all",
                "Include the last 100 of each type that have ended, and routine ones such as scheduled backups."
            ),
            ListAsync
        );

    private static Task ListAsync(Invocation cli, bool all)
    {
        OperationAdmin operations = cli.Admin.Operations;
        return cli.ShowAsync(
            all ? operations.ListAllAsync(cli.Token) : operations.ListAsync(cli.Token),
            FormatOperations
        );
    }

    private static Command DefineInfo() =>
        Define("info", "Show an operation's state, its process, and why it is waiting or has failed.", Id, (cli, id) =>
            cli.ShowAsync(cli.Admin.Operations.GetAsync(id, cli.Token), FormatDetails)
        );

    private static Command DefineWait() =>
        Define("wait", "Wait until an operation has completed.", Id, Timeout, (cli, id, timeout) =>
            RunAsync(cli, cli.Admin.Operations.GetAsync(id, cli.Token), timeout)
        );

    private static Command DefineCancel() =>
        Define(
            "cancel",
            "Cancel an operation, or undo a completed drain. OSDs get their weights back, an unfinished new volume is "
                + "removed, and a restore or the import of a diff is undone.",
            Id,
            Force("Proceed even if its OSDs have been asked to stop, or are down and would leave a PG without an OSD."),
            Flag("--no-wait", "Do not wait until a volume's previous content has been restored."),
            CancelAsync
        );

    private static Task CancelAsync(Invocation cli, ulong id, bool force, bool noWait)
    {
        if (noWait)
        {
            return cli.ShowAsync(cli.Admin.Operations.CancelAsync(id, force, cli.Token));
        }

        return cli.ShowAsync(cli.Admin.Operations.CancelAndWaitAsync(id, force, cli.Token));
    }

    private static Command DefineResume() =>
        Define(
            "resume",
            "Resume an operation that has failed or was interrupted. "
                + "One that uses local files must be resumed by the same client on the same host, and starts over.",
            Id,
            ResumedFile,
            NoWait,
            ResumeAsync
        );

    private static TransferFile? GetResumedFile(string? from, string? to)
    {
        if (from is not null && to is not null)
        {
            throw Usage("--from cannot be combined with --to");
        }

        if (from is not null)
        {
            return new TransferFile(from, FileAccess.Read);
        }

        return to is null ? null : new TransferFile(to, FileAccess.Write);
    }

    private static async Task ResumeAsync(Invocation cli, ulong id, TransferFile? file, bool noWait)
    {
        if (noWait && file is not null)
        {
            throw Usage("--no-wait cannot be combined with --from or --to, because this command transfers the file");
        }

        if (noWait)
        {
            await cli.Admin.Operations.ResumeAsync(id, cli.Token);
            await RunAsync(cli, cli.Admin.Operations.GetAsync(id, cli.Token), timeout: null);
            return;
        }

        (OperationInfo ended, _) = await TransferProgress.RunForResultAsync(cli, $"operation {id}", count =>
            cli.Admin.Operations.ResumeAndWaitAsync(id, count, file, cli.Token)
        );
        await cli.Show(ended, static result => [FormatResult(result)]);
    }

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
                operation.Target,
                operation.Owner,
                FormatTimestamp(operation.StartedUnixMs),
                FormatState(operation),
                $"{100 * operation.Progress:0}%",
                operation.Status,
            ]
        );

    private static IEnumerable<string> FormatDetails(OperationInfo operation)
    {
        (string Label, string? Value)[] fields =
        [
            ("operation:", $"{operation.Id}"),
            ("type:", Invocation.GetName(operation.Type)),
            ("target:", operation.Target),
            ("owner:", operation.Owner),
            ("process:", operation.Runner),
            ("started:", FormatTimestamp(operation.StartedUnixMs)),
            ("ended:", operation.EndedUnixMs == 0 ? null : FormatTimestamp(operation.EndedUnixMs)),
            ("state:", FormatState(operation)),
            ("progress:", $"{100 * operation.Progress:0}%"),
            ("data:", operation.Bytes == 0 ? null : FormatBytes(operation.Bytes)),
            ("status:", operation.Status),
            ("error:", operation.ErrorCode),
        ];
        IEnumerable<string> lines = fields
            .Where(static field => !string.IsNullOrEmpty(field.Value))
            .Select(static field => $"{field.Label, -11}{field.Value}");
        return [.. lines, .. HealthRemedy.Format(operation.Remedies)];
    }

    private static string FormatState(OperationInfo operation)
    {
        string state = Invocation.GetName(operation.State);
        return operation.IsStalled ? $"{state} (stalled)" : state;
    }

    private static string FormatNextSteps(ulong id) =>
        $"run 'cairn operation wait {id}' or 'cairn operation cancel {id}'";

    /// <summary>Describes the outcome of an operation, and what the user should do next.</summary>
    private static string FormatResult(OperationInfo operation)
    {
        if (operation.State is OperationState.Running or OperationState.Stopping or OperationState.Queued)
        {
            return $"operation {operation.Id} is in progress; {FormatNextSteps(operation.Id)}";
        }

        string details = operation.Status.Length > 0 ? $": {operation.Status}" : "";
        if (operation.State != OperationState.Completed)
        {
            return $"operation {operation.Id} is in the state '{FormatState(operation)}'{details}";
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
                return $"operation {operation.Id} has completed{details}";
        }
    }

    private static string FormatOsds(OperationInfo operation) =>
        string.Join(", ", operation.Osds.Select(static id => $"osd.{id}"));
}
