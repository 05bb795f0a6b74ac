using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>
/// The limits that every OSD applies to a request, regardless of its configuration. Exceeding some of them would make the OSD close the
/// connection, and the request would be resent forever. Exceeding the others would only waste a round trip.
/// </summary>
public static class RequestLimits
{
    /// <summary>An upper bound on the header bytes used by a step's non-text fields, or by a key's tag and length.</summary>
    private const int StepOverhead = 64;

    /// <summary>The allowance for the request's other fields, including the object name.</summary>
    private const int RequestOverhead = 4096;

    private static readonly UTF8Encoding StrictUtf8 = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    /// <returns>The error, or null if the steps can be sent. Their semantics are validated by the OSD.</returns>
    public static (OpStatus Status, string Message)? Validate(IReadOnlyList<ObjectOp> steps)
    {
        if (steps.Count > ObjectLimits.MaxSteps)
        {
            return (OpStatus.InvalidArgument, $"the operation has {steps.Count} steps; the maximum is {ObjectLimits.MaxSteps}");
        }

        long payload = 0;
        long header = RequestOverhead;
        for (int i = 0; i < steps.Count; i++)
        {
            if (steps[i].ValidationError is { } fault)
            {
                return (OpStatus.InvalidArgument, fault);
            }

            payload += steps[i].PayloadBytes;
            try
            {
                header += StepOverhead + GetEncodedNamesSize(steps[i].Names);
            }
            catch (EncoderFallbackException)
            {
                return (OpStatus.InvalidArgument, "a name or key contains an unpaired surrogate and cannot be encoded as UTF-8");
            }
        }

        return payload > ObjectLimits.MaxOperationBytes
            ? (OpStatus.TooLarge, $"the operation has {payload} bytes of data; the maximum is {ObjectLimits.MaxOperationBytes}")
            : header > ObjectLimits.MaxMessageHeaderBytes ? (
                OpStatus.TooLarge,
                $"the operation has {header} bytes of names and keys; the maximum is {ObjectLimits.MaxMessageHeaderBytes}")
            : null;
    }

    private static long GetEncodedNamesSize(IReadOnlyList<string> texts)
    {
        long bytes = 0;
        for (int i = 0; i < texts.Count; i++)
        {
            bytes += ObjectLimits.AttributeOverhead + StrictUtf8.GetByteCount(texts[i]);
        }

        return bytes;
    }
}
