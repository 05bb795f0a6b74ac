namespace Cairn.Objects.Operations;

/// <summary>
/// Estimates the size of replies. Limits on in-flight memory must account for that data before it is read.
/// </summary>
public static class ReplySizeEstimator
{
    /// <summary>Objects are rarely larger than this.</summary>
    internal const int TypicalObject = 4 << 20;
    internal const int OmapEntries = 1 << 20;
    internal const int Names = 64 << 10;
    internal const int Ranges = 4 << 10;

    /// <summary>Estimates the size from the steps alone.</summary>
    public static long Estimate(IReadOnlyList<ObjectOp> steps)
    {
        long bytes = 0;
        for (int i = 0; i < steps.Count; i++)
        {
            bytes += steps[i].ReplyBytes;
        }

        return bytes;
    }

    /// <summary>Returns the actual size of a reply's data, values and listed names.</summary>
    public static long GetActualSize(OsdOpReply reply)
    {
        long bytes = 0;
        for (int i = 0; i < reply.Results.Count; i++)
        {
            StepResult result = reply.Results[i];
            bytes += result.Data.Length;
            for (int j = 0; j < result.Values.Count; j++)
            {
                bytes += result.Values[j].Key.Length + result.Values[j].Value.Length;
            }

            for (int j = 0; j < result.Objects.Count; j++)
            {
                bytes += result.Objects[j].Namespace.Length + result.Objects[j].Name.Length;
            }
        }

        return bytes;
    }
}
