namespace Cairn.TestSupport;

/// <summary>The only upper bound on real time that a test may have.</summary>
internal static class Hang
{
    /// <summary>Long enough for a starved machine: anything that takes longer is assumed to hang.</summary>
    public static readonly TimeSpan Limit = TimeSpan.FromMinutes(2);
}
