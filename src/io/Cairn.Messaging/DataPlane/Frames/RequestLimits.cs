using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>
/// The limits that every OSD applies to a request, whatever its options say. Exceeding some would make the OSD close the connection, and
/// the request would be resent for ever. Exceeding the others would only waste a send.
/// </summary>
public static class RequestLimits
{
    /// <summary>More than the fields of a step take in the header beside texts, and those of a key with its length.</summary>
    private const int StepOverhead = 64;

    /// <summary>For the request's other fields, the object's name among them.</summary>
    private const int RequestOverhead = 4096;

    private static readonly UTF8Encoding s_strictUtf8 = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    /// <returns>Null if the steps can be sent; whether they make sense is the OSD's to say.</returns>
    public static (OpStatus Status, string Message)? FindFault(IReadOnlyList<ObjectOp> steps)
    {
        if (steps.Count > ObjectLimits.StepsMax)
        {
            return (OpStatus.InvalidArgument, $"{steps.Count} steps, at most {ObjectLimits.StepsMax} are allowed");
        }

        long payload = 0;
        long header = RequestOverhead;
        for (int i = 0; i < steps.Count; i++)
        {
            if (steps[i].Fault is { } fault)
            {
                return (OpStatus.InvalidArgument, fault);
            }

            payload += steps[i].PayloadBytes;
            try
            {
                header += StepOverhead + TextBytes(steps[i].Names);
            }
            catch (EncoderFallbackException)
            {
                return (OpStatus.InvalidArgument, "a name or key has half of a surrogate pair, for which there is no UTF-8");
            }
        }

        return payload > ObjectLimits.OperationBytesMax
            ? (OpStatus.TooLarge, $"the operation carries {payload} bytes, at most {ObjectLimits.OperationBytesMax} are allowed")
            : header > ObjectLimits.MessageHeaderBytesMax ? (
                OpStatus.TooLarge,
                $"the operation has {header} bytes of names and keys, at most {ObjectLimits.MessageHeaderBytesMax} can be sent")
            : null;
    }

    private static long TextBytes(IReadOnlyList<string> texts)
    {
        long bytes = 0;
        for (int i = 0; i < texts.Count; i++)
        {
            bytes += ObjectLimits.AttributeOverhead + s_strictUtf8.GetByteCount(texts[i]);
        }

        return bytes;
    }
}
