using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>
/// The limits that every OSD applies to a request, regardless of its configuration. Exceeding some of them would make
/// the OSD close the connection, and the request would be resent forever. Exceeding the others would only waste a round
/// trip.
/// </summary>
public static class RequestLimits
{
    /// <summary>
    /// An upper bound on the header bytes used by a step's non-text fields, or by a key's tag and length.
    /// </summary>
    private const int StepOverhead = 64;

    /// <summary>The allowance for the request's other fields, including the object name.</summary>
    private const int RequestOverhead = 4096;

    /// <summary>The highest limits that options can set.</summary>
    private static readonly OpLimits Ceilings = new() { MaxObjectBytes = 1UL << 32 };

    /// <summary>
    /// Checks a request's steps against the highest limits that an OSD can have, and against the size of a frame
    /// header.
    /// </summary>
    /// <returns>The error, or null if the steps can be sent.</returns>
    public static (OpStatus Status, string Message)? Validate(IReadOnlyList<ObjectOp> steps)
    {
        OpError? error = OpValidator.ValidateSteps(steps, Ceilings);
        if (error is not null)
        {
            return (error.Status, error.Message);
        }

        long headerBytes = EstimateHeaderBytes(steps);

        const int MaxBytes = ObjectLimits.MaxMessageHeaderBytes;
        if (headerBytes > MaxBytes)
        {
            return (
                OpStatus.TooLarge,
                $"the operation has {headerBytes} bytes of names and keys; the limit is {MaxBytes}"
            );
        }

        return null;
    }

    /// <summary>Conservatively estimates the size of the frame header, which carries the names and the keys.</summary>
    private static long EstimateHeaderBytes(IReadOnlyList<ObjectOp> steps)
    {
        long headerBytes = RequestOverhead;
        for (int i = 0; i < steps.Count; i++)
        {
            headerBytes += StepOverhead + GetEncodedNamesSize(steps[i].Names);
        }

        return headerBytes;
    }

    private static long GetEncodedNamesSize(IReadOnlyList<string> texts)
    {
        long bytes = 0;
        for (int i = 0; i < texts.Count; i++)
        {
            bytes += ObjectLimits.AttributeOverhead + OmapKeyEncoding.GetByteCount(texts[i]);
        }

        return bytes;
    }
}
