using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Admin.Osds;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Operations;

/// <summary>
/// Starts, lists and cancels long operations. A method that starts one returns immediately, and returns the existing
/// operation if an identical one is in progress. OSDs are selected as in <see cref="OsdManager"/>.
/// </summary>
public sealed class OperationAdmin
{
    private static readonly TimeSpan MinPollInterval = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan MaxPollInterval = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan ReportInterval = TimeSpan.FromSeconds(30);

    private readonly MonitorConnection _monitors;

    internal OperationAdmin(MonitorConnection monitors) => _monitors = monitors;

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

    /// <summary>Lists the operations in progress and the last 100 that have ended, oldest first.</summary>
    public async Task<IReadOnlyList<OperationInfo>> ListAsync(CancellationToken cancellationToken = default)
    {
        ListOperationsReply reply = await _monitors.CallAsync(
            static (m, call) => m.ListOperationsAsync(new(), call),
            cancellationToken
        );
        return [.. reply.Operations.Select(OperationInfo.From)];
    }

    /// <summary>Gets one operation.</summary>
    /// <exception cref="AdminException">It does not exist.</exception>
    public async Task<OperationInfo> GetAsync(ulong id, CancellationToken cancellationToken = default)
    {
        IReadOnlyList<OperationInfo> operations = await ListAsync(cancellationToken);
        return operations.FirstOrDefault(o => o.Id == id)
            ?? throw new AdminException(ErrorCode.NotFound, $"operation {id} does not exist; see 'cairn operation ls'");
    }

    /// <summary>
    /// Cancels an operation, or undoes a completed drain, and restores the weights of its OSDs. It starts no OSD.
    /// </summary>
    /// <param name="force">Whether to proceed even if its OSDs have been asked to stop and may still do so.</param>
    public async Task<CommandOutcome> CancelAsync(
        ulong id,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        OperationInfo operation = await GetAsync(id, cancellationToken);
        bool hasEnded = operation.EndedUnixMs != 0;
        if (operation.Type == OperationType.RotateCa && !hasEnded)
        {
            return await new AuthAdmin(_monitors).AbortCaRotationAsync(force, cancellationToken);
        }

        OperationCancel cancel = new() { Id = id, Force = force };
        return await _monitors.ApplyAsync(new() { OperationCancel = cancel }, cancellationToken);
    }

    /// <summary>Waits until an operation has completed, and sends notices about its progress.</summary>
    /// <param name="timeout">Zero means no limit.</param>
    /// <exception cref="AdminException">
    /// The operation was canceled, or the wait timed out, in which case it continues.
    /// </exception>
    public async Task<OperationInfo> WaitAsync(
        ulong id,
        TimeSpan timeout = default,
        CancellationToken cancellationToken = default
    )
    {
        long started = _monitors.Time.GetTimestamp();
        TimeSpan nextReportAfter = TimeSpan.Zero;
        while (true)
        {
            OperationInfo operation = await GetAsync(id, cancellationToken);
            TimeSpan waited = _monitors.Time.GetElapsedTime(started);
            bool hasEnded = operation.EndedUnixMs > 0;
            if (hasEnded)
            {
                ThrowIfNotCompleted(id, operation);
                return operation;
            }

            if (timeout > TimeSpan.Zero && waited > timeout)
            {
                throw new AdminException(
                    ErrorCode.TimedOut,
                    $"timed out after {UnitFormatter.FormatDuration(timeout)}: {operation.Status}. "
                        + $"The operation continues; run 'cairn operation wait {id}' or 'cairn operation cancel {id}'"
                );
            }

            if (waited >= nextReportAfter && operation.Status.Length > 0)
            {
                _monitors.Notify($"operation {id} is waiting: {operation.Status}");
                nextReportAfter = waited + ReportInterval;
            }

            await Task.Delay(GetPollInterval(waited), _monitors.Time, cancellationToken);
        }
    }

    private static void ThrowIfNotCompleted(ulong id, OperationInfo operation)
    {
        if (operation.State != OperationState.Completed)
        {
            throw new AdminException(
                ErrorCode.ConcurrentChange,
                $"operation {id} did not complete: {operation.Status}"
            );
        }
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
