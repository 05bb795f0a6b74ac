namespace Cairn.Backups;

/// <summary>
/// Runs steps one at a time, and for only a share of the time. Unlike a limit in bytes per second, this needs no
/// tuning: the busier the cluster is, the longer a step takes, and the longer the pause after it.
/// </summary>
/// <param name="percent">1 to 100. At 100, steps run concurrently.</param>
internal sealed class DutyCycle(int percent, TimeProvider time) : IDisposable
{
    /// <summary>The percentage at which steps are not delayed at all.</summary>
    public const int Unlimited = 100;

    /// <summary>
    /// A step counts with at most this duration. One that took longer was waiting for an outage to end.
    /// </summary>
    private static readonly TimeSpan MaxStep = TimeSpan.FromSeconds(1);

    /// <summary>Shorter pauses are added up, because a timer cannot measure them.</summary>
    private static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(10);

    private readonly SemaphoreSlim _turn = new(1);

    /// <summary>The pause that must follow the last step.</summary>
    private TimeSpan _pauseAfterLastStep;

    /// <summary>The timestamp at which the last step ended.</summary>
    private long _lastStepEndedAt = time.GetTimestamp();

    /// <summary>Runs a step once the previous one, and the pause that must follow it, have ended.</summary>
    /// <remarks>The pauses limit the steps to the given percentage of the elapsed time.</remarks>
    public async Task<T> RunAsync<T>(Func<Task<T>> step, CancellationToken token)
    {
        if (percent >= Unlimited)
        {
            return await step();
        }

        await _turn.WaitAsync(token);
        try
        {
            // A pause that is too short for a timer is postponed, and added to the pause after this step.
            TimeSpan remainingPause = _pauseAfterLastStep - time.GetElapsedTime(_lastStepEndedAt);
            TimeSpan postponedPause = TimeSpan.Zero;
            if (remainingPause >= MinPause)
            {
                await Task.Delay(remainingPause, time, token);
            }
            else if (remainingPause > TimeSpan.Zero)
            {
                postponedPause = remainingPause;
            }

            long startedAt = time.GetTimestamp();
            T result = await step();
            _lastStepEndedAt = time.GetTimestamp();

            _pauseAfterLastStep = postponedPause + GetPauseAfter(time.GetElapsedTime(startedAt, _lastStepEndedAt));
            return result;
        }
        finally
        {
            _turn.Release();
        }
    }

    public void Dispose() => _turn.Dispose();

    private TimeSpan GetPauseAfter(TimeSpan step)
    {
        TimeSpan counted = step < MaxStep ? step : MaxStep;
        return counted * (100 - percent) / percent;
    }
}
