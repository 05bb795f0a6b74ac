namespace Cairn.Buckets;

/// <summary>
/// Reads, deletions and garbage collection must continue in a full cluster, so they cannot depend on their bookkeeping.
/// </summary>
internal static class OptionalWrites
{
    /// <summary>Waits for a write, and ignores its failure if the cause is a lack of space.</summary>
    public static async Task SkipIfFullAsync(this Task write)
    {
        try
        {
            await write;
        }
        catch (NoSpaceException)
        {
            // A later maintenance pass repeats the write.
        }
    }
}
