using Cairn.Maps.Commands;

namespace Cairn.Messaging.Operations;

/// <summary>
/// A process's connection to the monitors' operation table. It starts and claims operations, and sends the heartbeats
/// for all that this process runs. Thread-safe. See "Operations" in docs/mechanisms.md.
/// </summary>
public abstract class OperationChannel(TimeProvider time)
{
    /// <summary>The monitors limit the size of a request, and each report can have a wait reason.</summary>
    private const int MaxReportsPerHeartbeat = 50;

    private static readonly TimeSpan HeartbeatInterval = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly List<OperationRun> _runs = [];
    private bool _isSendingHeartbeats;

    /// <summary>This process's name and ID for display, such as "cairn[812]".</summary>
    public static string ProcessName { get; } =
        $"{File.ReadAllText("/proc/self/comm").Trim()}[{Environment.ProcessId}]";

    public TimeProvider Time => time;

    /// <summary>Reports to the user periodically why a run is waiting. It is called on any thread.</summary>
    public Action<string>? NotifyWait { get; set; }

    /// <summary>Why this process is waiting, or null. It applies to each run that gives no reason.</summary>
    public virtual string? WaitReason => null;

    protected abstract OperationProcess Process { get; }

    /// <summary>Starts an operation that has no job, with this process as its runner.</summary>
    /// <exception cref="IOException">It was refused. The code is IN_USE if one with the same key is running.</exception>
    public async Task<OperationRun> StartAsync(OperationRequest request, CancellationToken token)
    {
        OperationReply reply = await SendAsync(new OperationCommand { Start = request }, token).NoContext();
        return Attend(reply.Attempt, reply.Checkpoint);
    }

    /// <summary>Makes this process the runner of a queued operation.</summary>
    /// <returns>Null if the operation has changed since it was listed, as when another process has claimed it.</returns>
    public async Task<OperationRun?> TryClaimAsync(OperationRecord operation, CancellationToken token)
    {
        CommandResult result = await TrySendAsync(new() { Claim = operation.CurrentAttempt }, token).NoContext();
        if (result.Code == ErrorCode.ConcurrentChange)
        {
            return null;
        }

        OperationReply reply = GetReply(result);
        return Attend(reply.Attempt, reply.Checkpoint);
    }

    /// <summary>Starts the heartbeats for an attempt that the monitors have given to this process.</summary>
    public OperationRun Attend(OperationAttempt attempt, OperationCheckpoint? checkpoint)
    {
        OperationRun run = new(this, attempt, checkpoint ?? new OperationCheckpoint());
        bool wasSendingHeartbeats;
        lock (_lock)
        {
            _runs.Add(run);
            wasSendingHeartbeats = _isSendingHeartbeats;
            _isSendingHeartbeats = true;
        }

        if (!wasSendingHeartbeats)
        {
            _ = SendHeartbeatsAsync();
        }

        return run;
    }

    /// <summary>Lists the operations that match a query, oldest first.</summary>
    public async Task<List<OperationStatus>> ListAsync(OperationQuery query, CancellationToken token)
    {
        List<OperationStatus> operations = [];
        while (true)
        {
            OperationReply page = await SendAsync(new OperationCommand { List = query }, token).NoContext();
            operations.AddRange(page.Operations);
            if (!page.HasMore)
            {
                return operations;
            }

            query = new OperationQuery(query) { AfterId = operations[^1].Record.Id };
        }
    }

    /// <exception cref="IOException">The operation does not exist, or this client may not see it.</exception>
    public async Task<OperationStatus> GetAsync(ulong id, CancellationToken token)
    {
        OperationCommand query = new() { List = new OperationQuery { Id = id } };
        OperationReply reply = await SendAsync(query, token).NoContext();
        return reply.Operations[0];
    }

    /// <exception cref="IOException">The monitors refused the command, or could not be reached.</exception>
    public async Task<OperationReply> SendAsync(OperationCommand command, CancellationToken token)
    {
        CommandResult result = await TrySendAsync(command, token).NoContext();
        return GetReply(result);
    }

    /// <returns>The result, which may be a refusal.</returns>
    internal Task<CommandResult> TrySendAsync(OperationCommand command, CancellationToken token)
    {
        command.Process = Process;
        return SubmitAsync(new Command { Operation = command }, token);
    }

    /// <summary>Stops the heartbeats for a run.</summary>
    internal void Forget(OperationRun run)
    {
        lock (_lock)
        {
            _runs.Remove(run);
        }
    }

    /// <summary>Creates the exception by which the library that owns this channel reports a refusal.</summary>
    protected internal abstract IOException CreateError(ErrorCode code, string message);

    /// <summary>Returns the code under which the failure of an operation is recorded.</summary>
    protected internal abstract ErrorCode GetErrorCode(Exception error);

    /// <summary>Sends a command, and returns its result even if that is a refusal.</summary>
    /// <exception cref="IOException">The monitors could not be reached.</exception>
    protected abstract Task<CommandResult> SubmitAsync(Command command, CancellationToken token);

    private OperationReply GetReply(CommandResult result)
    {
        if (result.Status != CommandStatus.Ok)
        {
            throw CreateError(result.Code, result.Message);
        }

        return result.OperationReply ?? new OperationReply();
    }

    /// <summary>Sends heartbeats until no run is left or the client is disposed.</summary>
    private async Task SendHeartbeatsAsync()
    {
        while (true)
        {
            await Task.Delay(HeartbeatInterval, time).NoContext();
            OperationRun[] runs = GetRunsOrStopHeartbeats();
            if (runs.Length == 0)
            {
                return;
            }

            try
            {
                await Task.WhenAll(runs.Chunk(MaxReportsPerHeartbeat).Select(SendHeartbeatAsync)).NoContext();
            }
            catch (IOException)
            {
                // The work continues without the monitors, and the next heartbeat tries again.
            }
            catch (Exception e) when (e is ObjectDisposedException or OperationCanceledException)
            {
                return; // The client was disposed.
            }
        }
    }

    private async Task SendHeartbeatAsync(OperationRun[] runs)
    {
        OperationHeartbeat heartbeat = new() { Reports = { runs.Select(static run => run.CreateReport()) } };
        OperationReply reply = await SendAsync(new() { Heartbeat = heartbeat }, CancellationToken.None).NoContext();
        foreach (OperationRun run in runs)
        {
            if (reply.Dismissed.Contains(run.Attempt))
            {
                Forget(run);
                run.Dismiss();
            }
            else
            {
                run.SaveCheckpointIfDue();
                run.NotifyIfWaiting();
            }
        }
    }

    private OperationRun[] GetRunsOrStopHeartbeats()
    {
        lock (_lock)
        {
            _isSendingHeartbeats = _runs.Count > 0;
            return [.. _runs];
        }
    }
}
