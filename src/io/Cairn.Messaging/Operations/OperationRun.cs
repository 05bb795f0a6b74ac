using Cairn.Maps.Commands;

namespace Cairn.Messaging.Operations;

/// <summary>
/// One attempt of this process at an operation, of any kind. It reports the work's progress, stops the work if the
/// operation is canceled, and records how it has ended. Disposing an attempt that has not ended leaves the operation
/// to its successor. Thread-safe.
/// </summary>
public sealed class OperationRun : IAsyncDisposable
{
    private static readonly TimeSpan CheckpointInterval = TimeSpan.FromSeconds(10);

    private static readonly TimeSpan NoticeInterval = TimeSpan.FromSeconds(30);

    /// <summary>An update that the monitors do not receive in this time has the same effect as a kill.</summary>
    private static readonly TimeSpan UpdateTimeout = TimeSpan.FromSeconds(5);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly OperationChannel _channel;
    private readonly CancellationTokenSource _dismissed = new();
    private readonly OperationReport _report = new();
    private ulong _savedSequence;
    private long _savedAt;
    private bool _hasEnded;
    private ulong _reportedSteps;
    private bool _isAdvancing;
    private long? _notifiedAt;

    internal OperationRun(OperationChannel channel, OperationAttempt attempt, OperationCheckpoint checkpoint)
    {
        _channel = channel;
        NotifyWait = channel.NotifyWait;
        Attempt = attempt;
        Checkpoint = checkpoint;
        _savedSequence = checkpoint.Sequence;
        _savedAt = channel.Time.GetTimestamp();
    }

    public ulong Id => Attempt.Id;

    public OperationAttempt Attempt { get; }

    /// <summary>The latest checkpoint, which is at first that of the previous attempt. It must not be modified.</summary>
    public OperationCheckpoint Checkpoint { get; private set; }

    /// <summary>Returns why the work is waiting, or null. Each heartbeat calls it, on any thread.</summary>
    public Func<string?> GetWaitReason { get; set; } = static () => null;

    /// <inheritdoc cref="OperationChannel.NotifyWait"/>
    public Action<string>? NotifyWait { get; set; }

    /// <summary>
    /// Says what an error means for the operation: Failed (a person must look at it), Aborted (the caller gets the
    /// error, and the operation is undone), or Interrupted (its successor continues).
    /// </summary>
    public Func<Exception, OperationPhase> ClassifyError { get; set; } = static _ => OperationPhase.Failed;

    /// <summary>The result for users, which is recorded when the work succeeds.</summary>
    public string Outcome { get; set; } = "";

    /// <summary>Reports that the work has advanced. It does not block.</summary>
    /// <param name="done">How much of <paramref name="total"/> is done, in any unit.</param>
    /// <param name="bytes">The data that this attempt has processed.</param>
    public void Report(long done, long total, long bytes)
    {
        lock (_lock)
        {
            _report.Progress = total > 0 ? (double)done / total : 0;
            _report.Bytes = (ulong)bytes;
            _report.Steps++;
        }
    }

    /// <summary>Reports work that does not change the fraction that is done, so that it is not taken for a stall.</summary>
    public void ReportStep()
    {
        lock (_lock)
        {
            _report.Steps++;
        }
    }

    /// <summary>Sets where the next attempt may continue. The monitors store that within seconds.</summary>
    public void SetCheckpoint(OperationCheckpoint checkpoint)
    {
        lock (_lock)
        {
            Checkpoint = new OperationCheckpoint(checkpoint) { Sequence = Checkpoint.Sequence + 1 };
        }
    }

    /// <summary>Stores a checkpoint now, before the work does something that makes the previous one invalid.</summary>
    public Task SaveCheckpointAsync(OperationCheckpoint checkpoint, CancellationToken token)
    {
        SetCheckpoint(checkpoint);
        return _channel.SendAsync(new OperationCommand { Update = CreateUpdate(OperationPhase.Running) }, token);
    }

    /// <summary>Runs the work, and ends the attempt with its result.</summary>
    /// <param name="token">Stops the work in this process. The operation's successor continues it.</param>
    /// <exception cref="IOException">
    /// The operation was canceled or taken over. Any other error of the work is passed on as it is.
    /// </exception>
    public async Task RunAsync(Func<CancellationToken, Task> work, CancellationToken token)
    {
        using var stopping = CancellationTokenSource.CreateLinkedTokenSource(token, _dismissed.Token);
        try
        {
            await work(stopping.Token).NoContext();
        }
        catch (Exception error) when (!_hasEnded)
        {
            OperationUpdate last = stopping.IsCancellationRequested
                ? CreateUpdate(OperationPhase.Interrupted)
                : CreateUpdateForError(error);
            CommandResult? result = await EndAsync(last).NoContext();
            if (!token.IsCancellationRequested)
            {
                ThrowIfDismissed(result);
            }

            throw;
        }

        if (!_hasEnded)
        {
            await CompleteAsync(token).NoContext();
        }
    }

    /// <summary>Repeats the command that ends the work until the monitors answer, so that the work is not lost.</summary>
    public async Task<T> RetryDuringOutageAsync<T>(Func<Task<T>> send, CancellationToken token)
    {
        while (true)
        {
            try
            {
                return await send().NoContext();
            }
            catch (IOException e) when (_channel.GetErrorCode(e) is ErrorCode.TimedOut or ErrorCode.MonitorUnreachable)
            {
                NotifyWait?.Invoke($"operation {Id} has done its work, and is waiting to record that: {e.Message}");
            }

            await Task.Delay(RetryDelay, _channel.Time, token).NoContext();
        }
    }

    /// <summary>Records that another command, such as the one that finishes a job, has ended the operation.</summary>
    public void MarkEnded()
    {
        Volatile.Write(ref _hasEnded, true);
        _channel.Forget(this);
    }

    public ValueTask DisposeAsync() => new(EndAsync(CreateUpdate(OperationPhase.Interrupted)));

    internal OperationReport CreateReport()
    {
        lock (_lock)
        {
            _isAdvancing = _report.Steps != _reportedSteps;
            _reportedSteps = _report.Steps;
        }

        string waitReason = Shorten(FindWaitReason() ?? "");
        lock (_lock)
        {
            return new OperationReport(_report) { Attempt = Attempt, WaitReason = waitReason };
        }
    }

    /// <summary>Reports to the user why the work is waiting, if it is. Only the heartbeat loop calls this.</summary>
    internal void NotifyIfWaiting()
    {
        string? reason = FindWaitReason();
        bool isDue = _notifiedAt is null || _channel.Time.GetElapsedTime(_notifiedAt.Value) >= NoticeInterval;
        if (isDue && !string.IsNullOrEmpty(reason))
        {
            _notifiedAt = _channel.Time.GetTimestamp();
            NotifyWait?.Invoke($"operation {Id} is waiting: {reason}");
        }
    }

    /// <summary>Stops the work. That does not run in this call, so it cannot delay the heartbeats of others.</summary>
    internal void Dismiss() => _ = _dismissed.CancelNoContext();

    /// <summary>Stores a new checkpoint in the background. Only the heartbeat loop calls this.</summary>
    internal void SaveCheckpointIfDue()
    {
        bool isDue = _channel.Time.GetElapsedTime(_savedAt) >= CheckpointInterval;
        if (!isDue || Checkpoint.Sequence == _savedSequence)
        {
            return;
        }

        _savedAt = _channel.Time.GetTimestamp();
        _savedSequence = Checkpoint.Sequence;
        _ = TryUpdateAsync(CreateUpdate(OperationPhase.Running));
    }

    private static string Shorten(string text) =>
        text.Length > OperationRecord.MaxMessageLength ? text[..OperationRecord.MaxMessageLength] : text;

    /// <summary>The channel's reason covers the whole process, so it does not apply to work that is advancing.</summary>
    private string? FindWaitReason()
    {
        string? reason = GetWaitReason();
        if (reason is not null || _isAdvancing)
        {
            return reason;
        }

        return _channel.WaitReason;
    }

    /// <summary>A dismissal makes the work fail in many ways, so the monitors' reason replaces its error.</summary>
    private void ThrowIfDismissed(CommandResult? result)
    {
        if (result?.Code is ErrorCode.OperationCanceled or ErrorCode.OperationTakenOver)
        {
            throw _channel.CreateError(result.Code, result.Message);
        }

        if (_dismissed.IsCancellationRequested)
        {
            throw _channel.CreateError(
                ErrorCode.OperationTakenOver,
                $"this process no longer runs operation {Id}; run 'cairn operation wait {Id}'"
            );
        }
    }

    private OperationUpdate CreateUpdate(OperationPhase phase) =>
        new()
        {
            Attempt = Attempt,
            Checkpoint = Checkpoint,
            Phase = phase,
        };

    private OperationUpdate CreateUpdateForError(Exception error)
    {
        OperationUpdate update = CreateUpdate(ClassifyError(error));
        update.Outcome = Shorten(error.Message);
        update.ErrorNumber = (uint)_channel.GetErrorCode(error);
        return update;
    }

    /// <summary>An unrecorded completion would look like a kill, and health would advise repeating the work.</summary>
    private async Task CompleteAsync(CancellationToken token)
    {
        OperationUpdate completion = CreateUpdate(OperationPhase.Completed);
        completion.Outcome = Shorten(Outcome);
        CommandResult? result = await EndAsync(completion).NoContext();
        if (result is null)
        {
            await RetryDuringOutageAsync(() => _channel.TrySendAsync(new() { Update = completion }, token), token)
                .NoContext();
        }
    }

    /// <returns>The monitors' answer, or null if there was none or the attempt had already ended.</returns>
    private Task<CommandResult?> EndAsync(OperationUpdate update)
    {
        bool hadEnded = Interlocked.Exchange(ref _hasEnded, true);
        _channel.Forget(this);
        return hadEnded ? Task.FromResult<CommandResult?>(null) : TryUpdateAsync(update);
    }

    /// <returns>The monitors' answer, or null if there was none in time. The command is still repeated then.</returns>
    private async Task<CommandResult?> TryUpdateAsync(OperationUpdate update)
    {
        try
        {
            Task<CommandResult> sending = _channel.TrySendAsync(new() { Update = update }, CancellationToken.None);
            return await sending.WaitAsync(UpdateTimeout, _channel.Time).NoContext();
        }
        catch (Exception e)
            when (e is IOException or TimeoutException or ObjectDisposedException or OperationCanceledException)
        {
            return null;
        }
    }
}
