namespace Cairn.Buckets;

/// <summary>
/// Reads, deletions and garbage collection must continue in a full cluster, so they cannot depend on their bookkeeping.
/// </summary>
internal static class OptionalWrites
{
    public static async Task SkipIfFullAsync(this Task write)
    {
        try
        {
            await write;
        }
        catch (NoSpaceException)
        {
            // Maintenance repeats it.
        }
    }
}
