namespace Cairn.Volumes.Copying;

/// <summary>
/// Runs the steps of a copy that compete with guests one at a time, with the pauses that a <see cref="PaceSchedule"/>
/// determines. Thread-safe.
/// </summary>
internal sealed class Pacer
{
    /// <summary>The percentage at which steps run concurrently, and are not delayed at all.</summary>
    public const int UnlimitedPercent = 100;

    private readonly bool _isUnlimited;
    private readonly TimeProvider _time;
    private readonly long _createdAt;
    private readonly SemaphoreSlim _turn = new(1);
    private PaceSchedule _schedule;

    /// <param name="percent">The share of the time that the steps may take, from 1 to 100.</param>
    public Pacer(int percent, TimeProvider time)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(percent, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(percent, UnlimitedPercent);
        _isUnlimited = percent == UnlimitedPercent;
        _time = time;
        _createdAt = time.GetTimestamp();
        _schedule = new PaceSchedule(percent, PauseEnd: TimeSpan.Zero);
    }

    public static Pacer Unlimited { get; } = new(UnlimitedPercent, TimeProvider.System);

    private TimeSpan Now => _time.GetElapsedTime(_createdAt);

    /// <summary>Runs a step once the previous one, and the pause that must follow it, have ended.</summary>
    /// <param name="token">Cancels the pause, and keeps a step that has not begun from running.</param>
    public Task RunAsync(Func<Task> step, CancellationToken token) =>
        _isUnlimited ? step() : RunInTurnAsync(step, token);

    /// <inheritdoc cref="RunAsync(Func{Task}, CancellationToken)"/>
    public async Task<T> RunAsync<T>(Func<Task<T>> step, CancellationToken token)
    {
        T result = default!;
        await RunAsync(RunAndKeepResultAsync, token).NoContext();
        return result;

        async Task RunAndKeepResultAsync() => result = await step().NoContext();
    }

    private async Task RunInTurnAsync(Func<Task> step, CancellationToken token)
    {
        // A wait with a token would use the thread pool. The token is checked as soon as the turn has come.
        await _turn.WaitAsync().NoContext();
        try
        {
            await Task.Delay(_schedule.GetDelay(Now), _time, token).NoContext();

            TimeSpan started = Now;
            await step().NoContext();
            _schedule = _schedule.AfterStep(started, ended: Now);
        }
        finally
        {
            _turn.Release();
        }
    }
}
