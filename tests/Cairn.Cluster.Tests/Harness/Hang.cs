using System.Runtime.CompilerServices;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>
/// The only bound on real time in tests with real processes. Bounds on speed belong in <c>scripts/bench limits</c>.
/// </summary>
internal static class Hang
{
    /// <summary>Far longer than any single step takes, even on an overloaded machine.</summary>
    public static readonly TimeSpan Limit = TimeSpan.FromMinutes(5);

    /// <summary>Polls until a condition holds.</summary>
    public static Task UntilAsync(
        Func<Task<bool>> condition,
        [CallerArgumentExpression(nameof(condition))] string what = ""
    ) => UntilAsync(condition, static holds => holds, what);

    /// <summary>
    /// Polls until a value is as expected, and returns it. On a timeout, the failure shows the last value.
    /// </summary>
    public static async Task<T> UntilAsync<T>(
        Func<Task<T>> read,
        Func<T, bool> isExpected,
        [CallerArgumentExpression(nameof(isExpected))] string what = ""
    )
    {
        long start = TimeProvider.System.GetTimestamp();
        for (int pauseMs = 20; ; pauseMs = Math.Min(2 * pauseMs, 250))
        {
            T value = await read().WaitAsync(Limit);
            if (isExpected(value))
            {
                return value;
            }

            if (TimeProvider.System.GetElapsedTime(start) > Limit)
            {
                throw new TimeoutException($"timed out after {Limit} waiting for: {what}\n{value}");
            }

            await Task.Delay(pauseMs);
        }
    }
}
