namespace Cairn.Objects.Operations;

/// <summary>Estimates how many bytes operations return. Limits on memory in flight must count those bytes before they are read.</summary>
public static class AnswerSize
{
    /// <summary>Objects are seldom larger.</summary>
    internal const int UsualObject = 4 << 20;
    internal const int OmapEntries = 1 << 20;
    internal const int Names = 64 << 10;
    internal const int Ranges = 4 << 10;

    /// <summary>Estimates the size from the steps alone.</summary>
    public static long Guess(IReadOnlyList<ObjectOp> steps)
    {
        long bytes = 0;
        for (int i = 0; i < steps.Count; i++)
        {
            bytes += steps[i].AnswerBytes;
        }

        return bytes;
    }

    /// <summary>The actual size of a reply: its data, values and listed names.</summary>
    public static long Of(OsdOpReply reply)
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
