using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Admin.Osds;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Transfer;

namespace Cairn.Admin.Operations;

/// <summary>
/// Lists, waits for, cancels and resumes long operations of all kinds, and starts those on OSDs. A method that starts
/// one returns immediately, and returns the existing operation if an identical one is in progress. OSDs are selected as
/// in <see cref="OsdManager"/>.
/// </summary>
public sealed class OperationAdmin
{
    private const int RecentCount = 20;

    private static readonly TimeSpan MinPollInterval = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan MaxPollInterval = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan ReportInterval = TimeSpan.FromSeconds(30);

    private readonly MonitorConnection _monitors;
    private readonly MonitorOperationChannel _channel;

    internal OperationAdmin(MonitorConnection monitors)
    {
        _monitors = monitors;
        _channel = new MonitorOperationChannel(monitors.SubmitAsync, monitors.Time);
    }

    /// <summary>
    /// Moves all data off OSDs by setting their CRUSH weight to zero, so that removing them later moves nothing.
    /// </summary>
    /// <param name="force">
    /// Whether to proceed even if the other OSDs lack the space, or PGs would become undersized.
    /// </param>
    public async Task<OperationInfo> DrainAsync(
        IEnumerable<string> names,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync(names, cancellationToken);
        return await DrainAsync(osds, force, cancellationToken);
    }

    /// <summary>Drains OSDs from <see cref="OsdManager.SelectAsync"/>.</summary>
    public Task<OperationInfo> DrainAsync(
        SelectedOsds osds,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        OperationStart start = new()
        {
            Kind = OperationKind.Drain,
            Osds = { osds.Ids },
            Force = force,
        };
        return StartAsync(osds.Bind(new() { OperationStart = start }), cancellationToken);
    }

    /// <summary>Drains an OSD, then stops and destroys it when that is safe. Its ID is kept for the new disk.</summary>
    /// <param name="skipDrain">
    /// Whether to stop it immediately. Its PGs are then degraded until the new disk is backfilled.
    /// </param>
    public async Task<OperationInfo> ReplaceAsync(
        int osd,
        bool skipDrain = false,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds selected = await _monitors.SelectOsdsAsync([$"{osd}"], cancellationToken);
        return await ReplaceAsync(selected, skipDrain, cancellationToken);
    }

    /// <summary>Replaces a single OSD from <see cref="OsdManager.SelectAsync"/>.</summary>
    public Task<OperationInfo> ReplaceAsync(
        SelectedOsds osd,
        bool skipDrain = false,
        CancellationToken cancellationToken = default
    )
    {
        OperationStart start = new()
        {
            Kind = OperationKind.Replace,
            Osds = { osd.Ids },
            SkipDrain = skipDrain,
        };
        return StartAsync(osd.Bind(new() { OperationStart = start }), cancellationToken);
    }

    /// <summary>Drains OSDs, then stops and removes them when that is safe.</summary>
    public async Task<OperationInfo> RetireAsync(
        IEnumerable<string> names,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync(names, cancellationToken);
        return await RetireAsync(osds, cancellationToken);
    }

    /// <summary>Retires OSDs from <see cref="OsdManager.SelectAsync"/>.</summary>
    public Task<OperationInfo> RetireAsync(SelectedOsds osds, CancellationToken cancellationToken = default)
    {
        OperationStart start = new() { Kind = OperationKind.Retire, Osds = { osds.Ids } };
        return StartAsync(osds.Bind(new() { OperationStart = start }), cancellationToken);
    }

    /// <summary>Retires all OSDs of a host, and removes the host from the CRUSH map.</summary>
    /// <exception cref="AdminException">The host runs a monitor, or the other OSDs cannot take its data.</exception>
    public Task<OperationInfo> RemoveHostAsync(string host, CancellationToken cancellationToken = default)
    {
        OperationStart start = new() { Kind = OperationKind.RemoveHost, Host = host };
        return StartAsync(new() { OperationStart = start }, cancellationToken);
    }

    /// <summary>
    /// Lists the unfinished operations that this client may see, and the last 20 that have ended, oldest first. Routine
    /// ones, such as scheduled backups, are omitted once they have ended.
    /// </summary>
    public async Task<IReadOnlyList<OperationInfo>> ListAsync(CancellationToken cancellationToken = default)
    {
        List<OperationStatus> all = await _channel.ListAsync(new OperationQuery(), cancellationToken);
        IEnumerable<OperationStatus> unfinished = all.Where(static o => !o.Record.HasEnded);
        IEnumerable<OperationStatus> ended = all.Where(static o => o.Record.HasEnded && !IsRoutine(o.Record));
        IEnumerable<OperationStatus> recent = ended.OrderBy(static o => o.Record.EndedUnixMs).TakeLast(RecentCount);
        return [.. unfinished.Concat(recent).Select(OperationInfo.From).OrderBy(static o => o.Id)];
    }

    /// <summary>Lists all operations that the monitors remember and this client may see, oldest first.</summary>
    public async Task<IReadOnlyList<OperationInfo>> ListAllAsync(CancellationToken cancellationToken = default)
    {
        List<OperationStatus> all = await _channel.ListAsync(new OperationQuery(), cancellationToken);
        return [.. all.Select(OperationInfo.From)];
    }

    /// <summary>Gets one operation.</summary>
    /// <exception cref="AdminException">It does not exist, or this client may not see it.</exception>
    public async Task<OperationInfo> GetAsync(ulong id, CancellationToken cancellationToken = default)
    {
        OperationStatus status = await _channel.GetAsync(id, cancellationToken);
        return OperationInfo.From(status);
    }

    /// <summary>
    /// Cancels an operation, or undoes a completed drain. OSDs get their weights back, but are not started. A volume's
    /// previous content is restored in the background (<see cref="OperationState.Canceling"/>).
    /// </summary>
    /// <param name="force">Whether to proceed even if its OSDs have been asked to stop and may still do so.</param>
    public async Task<CommandOutcome> CancelAsync(
        ulong id,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        OperationStatus status = await _channel.GetAsync(id, cancellationToken);
        if (!status.Record.IsRunByLeader)
        {
            OperationCommand command = new() { Cancel = id };
            return await _monitors.ApplyAsync(new() { Operation = command }, cancellationToken);
        }

        if (status.Record is { Kind: OperationKind.RotateCa, HasEnded: false })
        {
            return await new AuthAdmin(_monitors).AbortCaRotationAsync(force, cancellationToken);
        }

        OperationCancel cancel = new() { Id = id, Force = force };
        return await _monitors.ApplyAsync(new() { OperationCancel = cancel }, cancellationToken);
    }

    /// <summary>Like <see cref="CancelAsync"/>, but waits until a volume's previous content has been restored.</summary>
    /// <exception cref="AdminException">The undo has failed.</exception>
    public async Task<CommandOutcome> CancelAndWaitAsync(
        ulong id,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CommandOutcome outcome = await CancelAsync(id, force, cancellationToken);
        OperationStatus status = await _channel.GetAsync(id, cancellationToken);
        if (!status.Record.Undoing)
        {
            return outcome;
        }

        _monitors.Notify(outcome.Message);
        status = await WaitUntilStoppedAsync(id, TimeSpan.Zero, cancellationToken);
        if (!status.Record.HasEnded)
        {
            throw new AdminException(GetReason(status.Record), $"operation {id} was not undone: {status.Message}");
        }

        return outcome with
        {
            Message = $"canceled operation {id}",
        };
    }

    /// <summary>Has the cluster continue a failed or interrupted operation.</summary>
    /// <exception cref="AdminException">It has ended, or it needs its caller's files.</exception>
    public async Task<CommandOutcome> ResumeAsync(ulong id, CancellationToken cancellationToken = default)
    {
        OperationStatus status = await _channel.GetAsync(id, cancellationToken);
        if (new OperationRepeater(_monitors).CanRepeat(status.Record))
        {
            throw new AdminException(
                ErrorCode.Refused,
                $"operation {id} needs the files of this host, so it cannot be resumed without waiting for it; "
                    + $"run '{status.Record.ResumeCommand}'"
            );
        }

        OperationCommand command = new() { Resume = id };
        return await _monitors.ApplyAsync(new() { Operation = command }, cancellationToken);
    }

    /// <summary>
    /// Resumes an operation, and waits until it has completed or its undo has. One that needs local files is repeated in
    /// this process, provided that this client has started it on this host.
    /// </summary>
    /// <param name="count">Receives the progress of a repetition.</param>
    /// <param name="file">The file with which to repeat an import or an export. Other kinds refuse one.</param>
    /// <returns>The operation that has ended. A repeated import of a diff has a new ID.</returns>
    public async Task<OperationInfo> ResumeAndWaitAsync(
        ulong id,
        TransferCounter count,
        TransferFile? file = null,
        CancellationToken cancellationToken = default
    )
    {
        OperationStatus status = await _channel.GetAsync(id, cancellationToken);
        if (file is not null && !status.Record.IsFileTransfer)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"operation {id} is neither an import nor an export, so it takes no file"
            );
        }

        // A process that has just been killed still counts as the runner, until the monitors notice its silence.
        if (
            status.Record.Phase == OperationPhase.Running
            && status.Record.Request?.Successor == OperationSuccessor.None
        )
        {
            _monitors.Notify($"operation {id} is still listed as running; waiting for it");
            status = await WaitUntilStoppedAsync(id, TimeSpan.Zero, cancellationToken);
            if (status.Record.Phase != OperationPhase.Interrupted)
            {
                return await WaitAsync(id, TimeSpan.Zero, cancellationToken);
            }
        }

        OperationRepeater repeater = new(_monitors);
        if (repeater.CanRepeat(status.Record))
        {
            await repeater.RepeatAsync(status.Record, file, count, cancellationToken);
            return await FindRepetitionAsync(status.Record, cancellationToken);
        }

        if (status.Record.Undoing)
        {
            await CancelAndWaitAsync(id, force: false, cancellationToken);
            return await GetAsync(id, cancellationToken);
        }

        CommandOutcome outcome = await ResumeAsync(id, cancellationToken);
        _monitors.Notify(outcome.Message);
        return await WaitAsync(id, TimeSpan.Zero, cancellationToken);
    }

    /// <summary>Waits until an operation has completed, and sends notices about its progress.</summary>
    /// <param name="timeout">Zero means no limit.</param>
    /// <exception cref="AdminException">
    /// The operation has failed, or was interrupted, canceled or aborted. Or the wait timed out, and it continues.
    /// </exception>
    public async Task<OperationInfo> WaitAsync(
        ulong id,
        TimeSpan timeout = default,
        CancellationToken cancellationToken = default
    )
    {
        OperationStatus status = await WaitUntilStoppedAsync(id, timeout, cancellationToken);
        if (status.Record.Phase != OperationPhase.Completed)
        {
            throw new AdminException(GetReason(status.Record), $"operation {id} did not complete: {status.Message}");
        }

        return OperationInfo.From(status);
    }

    private static bool IsRoutine(OperationRecord operation) => operation.Request is { Expendable: true };

    /// <summary>Returns the error code for an operation that has stopped without completing.</summary>
    private static ErrorCode GetReason(OperationRecord operation)
    {
        if (operation.Phase == OperationPhase.Canceled)
        {
            return ErrorCode.OperationCanceled;
        }

        return ErrorCodes.FromNumber(operation.ErrorNumber) ?? ErrorCode.Failed;
    }

    private static string DescribeProgress(OperationStatus status)
    {
        string done = $"{Math.Floor(100 * status.Progress)}% done";
        return status.Message.Length > 0 ? $"waiting: {status.Message} ({done})" : $"running ({done})";
    }

    private static AdminException CreateTimeoutError(OperationStatus status, TimeSpan timeout)
    {
        ulong id = status.Record.Id;
        string state = status.Message.Length > 0 ? status.Message : DescribeProgress(status);
        string message =
            $"timed out after {UnitFormatter.FormatDuration(timeout)}: {state}. "
            + $"The operation continues; run 'cairn operation wait {id}' or 'cairn operation cancel {id}'";
        return new AdminException(ErrorCode.TimedOut, message) { Remedies = status.Remedies };
    }

    private void ReportRemedies(OperationStatus status)
    {
        foreach (string line in RemedyListFormatter.Format(status.Remedies))
        {
            _monitors.Notify($"  {line}");
        }
    }

    /// <summary>Waits until an operation has ended or needs a person.</summary>
    private async Task<OperationStatus> WaitUntilStoppedAsync(ulong id, TimeSpan timeout, CancellationToken token)
    {
        long started = _monitors.Time.GetTimestamp();
        TimeSpan nextReportAfter = ReportInterval;
        bool wasWaiting = false;
        IEnumerable<Remedy> reportedRemedies = [];
        while (true)
        {
            OperationStatus status = await _channel.GetAsync(id, token);
            if (status.Record.HasEnded || status.Record.IsHalted)
            {
                return status;
            }

            TimeSpan waited = _monitors.Time.GetElapsedTime(started);
            if (timeout > TimeSpan.Zero && waited > timeout)
            {
                throw CreateTimeoutError(status, timeout);
            }

            // An operation is normally queued only for a moment, so that is left to the periodic report.
            bool isWaiting = status.Message.Length > 0 && status.Record.Phase != OperationPhase.Queued;
            bool isPeriodicReport = waited >= nextReportAfter;
            if (isPeriodicReport || (isWaiting && !wasWaiting))
            {
                _monitors.Notify($"operation {id} is {DescribeProgress(status)}");
                nextReportAfter = waited + ReportInterval;
            }

            // Most obstacles, such as peering, end by themselves before the first periodic report.
            if (isPeriodicReport && !status.Remedies.SequenceEqual(reportedRemedies))
            {
                reportedRemedies = status.Remedies;
                ReportRemedies(status);
            }

            wasWaiting = isWaiting;
            await Task.Delay(GetPollInterval(waited), _monitors.Time, token);
        }
    }

    /// <summary>Finds the record of a repetition, which is a new one if the original had to be undone first.</summary>
    private async Task<OperationInfo> FindRepetitionAsync(OperationRecord original, CancellationToken token)
    {
        OperationInfo same = await GetAsync(original.Id, token);
        if (same.State != OperationState.Canceled)
        {
            return same;
        }

        List<OperationStatus> later = await _channel.ListAsync(new OperationQuery { AfterId = original.Id }, token);
        OperationStatus? repetition = later.FindLast(status => IsRepetition(status.Record));
        return repetition is null ? same : OperationInfo.From(repetition);

        bool IsRepetition(OperationRecord other) =>
            other.Kind == original.Kind
            && other.Request.File == original.Request.File
            && other.Runner?.Host == original.Runner.Host
            && other.Runner.Name == MonitorOperationChannel.ProcessName;
    }

    /// <summary>Moving data takes hours, so the interval grows with the time that has been waited.</summary>
    private static TimeSpan GetPollInterval(TimeSpan waited)
    {
        long ticks = Math.Clamp(waited.Ticks / 10, MinPollInterval.Ticks, MaxPollInterval.Ticks);
        return TimeSpan.FromTicks(ticks);
    }

    private async Task<OperationInfo> StartAsync(Command start, CancellationToken cancellationToken)
    {
        CommandResult result = await _monitors.ExecuteCommandAsync(start, cancellationToken);
        return await GetAsync(result.Operation, cancellationToken);
    }
}
