namespace Cairn.Volumes.Copying;

/// <summary>
/// Determines when the next step of a copy may start, so that the steps take only a share of the time (a duty cycle).
/// Unlike a limit in bytes per second, this needs no tuning: the busier the cluster is, the longer a step takes, and
/// the longer the pause after it. This type is deterministic: the caller supplies the times of any monotonic clock.
/// </summary>
/// <param name="Percent">The share of the time, from 1 to 100.</param>
/// <param name="PauseEnd">The time at which the pause for the steps so far is over.</param>
internal readonly record struct PaceSchedule(int Percent, TimeSpan PauseEnd)
{
    /// <summary>
    /// A step counts with at most this duration. One that took longer was waiting for an outage to end.
    /// </summary>
    public static readonly TimeSpan MaxStep = TimeSpan.FromSeconds(1);

    /// <summary>Shorter pauses are added up, because a timer cannot measure them.</summary>
    public static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(10);

    /// <summary>Returns how long the next step must wait.</summary>
    public TimeSpan GetDelay(TimeSpan now)
    {
        TimeSpan remaining = PauseEnd - now;
        return remaining >= MinPause ? remaining : TimeSpan.Zero;
    }

    /// <summary>Returns the schedule after a step. A pause that the step has skipped is added to the next.</summary>
    public PaceSchedule AfterStep(TimeSpan started, TimeSpan ended)
    {
        TimeSpan skipped = PauseEnd > started ? PauseEnd - started : TimeSpan.Zero;
        TimeSpan duration = ended - started;
        TimeSpan counted = duration < MaxStep ? duration : MaxStep;
        TimeSpan pause = counted * (100 - Percent) / Percent;
        return this with { PauseEnd = ended + skipped + pause };
    }
}
