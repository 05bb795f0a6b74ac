namespace Cairn.Store.Tests;

/// <summary>
/// The length of the random campaigns. They are short unless CAIRN_STORE_FULL is 1, as in <c>scripts/soak store</c>.
/// </summary>
public static class Campaign
{
    public static bool IsFull { get; } = Environment.GetEnvironmentVariable("CAIRN_STORE_FULL") == "1";

    public static int Choose(int quick, int full) => IsFull ? full : quick;

    /// <summary>Returns the seeds from 1 to <paramref name="full"/>, or only the first in a short campaign.</summary>
    public static TheoryData<int> GetSeeds(int full) => [.. Enumerable.Range(1, Choose(quick: 1, full))];
}
