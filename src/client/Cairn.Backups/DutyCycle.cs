namespace Cairn.Backups;

/// <summary>
/// Runs steps one at a time, and for only a share of the time. Unlike a limit in bytes per second, this needs no
/// tuning: the busier the cluster is, the longer a step takes, and the longer the pause after it.
/// </summary>
/// <param name="percent">1 to 100. At 100, steps run concurrently.</param>
internal sealed class DutyCycle(int percent, TimeProvider time) : IDisposable
{
    /// <summary>A step that took longer was waiting for an outage to end.</summary>
    private static readonly TimeSpan MaxStep = TimeSpan.FromSeconds(1);

    /// <summary>Shorter pauses are added up, because a timer cannot measure them.</summary>
    private static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(10);

    private readonly SemaphoreSlim _turn = new(1);
    private TimeSpan _pause;
    private long _endedAt = time.GetTimestamp();

    public async Task<T> RunAsync<T>(Func<Task<T>> step, CancellationToken token)
    {
        if (percent >= 100)
        {
            return await step();
        }

        await _turn.WaitAsync(token);
        try
        {
            TimeSpan left = _pause - time.GetElapsedTime(_endedAt);
            await (left < MinPause ? Task.CompletedTask : Task.Delay(left, time, token));
            long started = time.GetTimestamp();
            T result = await step();
            TimeSpan took = time.GetElapsedTime(started, _endedAt = time.GetTimestamp());
            _pause =
                (left > TimeSpan.Zero && left < MinPause ? left : default)
                + ((took < MaxStep ? took : MaxStep) * (100 - percent) / percent);
            return result;
        }
        finally
        {
            _turn.Release();
        }
    }

    public void Dispose() => _turn.Dispose();
}
