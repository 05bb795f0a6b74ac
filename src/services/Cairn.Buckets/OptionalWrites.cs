using Cairn.Objects.Operations;

namespace Cairn.Buckets;

/// <summary>
/// Reads, deletions and garbage collection must continue in a full cluster, so they cannot depend on their bookkeeping.
/// </summary>
internal static class OptionalWrites
{
    /// <summary>
    /// Adds a step that sets a small omap entry of maintenance. A full cluster accepts that within the allowance that
    /// each PG has for the records of deletions.
    /// </summary>
    public static ObjectOperation SetOmapEvenIfFull(this ObjectOperation operation, string name, byte[] value) =>
        operation.Add(new OmapSetOp([new(name, value)]) { IsForReclaim = true });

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
