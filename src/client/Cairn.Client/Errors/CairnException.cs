using Cairn.Messaging;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// An operation failed. Every exception that the library throws derives from this one, except for caller errors and cancellation.
/// </summary>
/// <remarks>The message is one sentence for people.</remarks>
public class CairnException : IOException
{
    /// <summary>Creates the exception. This is meant for the library itself, and for tests of programs that use it.</summary>
    /// <param name="status">What went wrong.</param>
    /// <param name="message">One sentence for people.</param>
    /// <param name="inner">The exception that caused this one.</param>
    public CairnException(CairnStatus status, string message, Exception? inner = null)
        : base(message, inner)
    {
        Status = status;
        ErrorCode = (inner as IHasErrorCode)?.Code ?? StatusErrors.CodeOf(status);
    }

    internal CairnException(OpStatus status, string message, Exception? inner = null)
        : this((CairnStatus)status, message, inner)
    {
    }

    /// <summary>What went wrong.</summary>
    public CairnStatus Status { get; }

    /// <summary>
    /// The stable error code, such as <c>POOL_NOT_FOUND</c>. It is more specific than <see cref="Status"/>, and unlike the message it does
    /// not change between releases. The codes are listed in docs/errors.md.
    /// </summary>
    public string Code => ErrorCode.Name();

    // Neither the enum nor IHasErrorCode can be public here, because applications compile against this assembly only.
    internal ErrorCode ErrorCode { get; init; }

    /// <summary>Whether the same call may succeed later, without any change by the caller.</summary>
    public bool IsTransient =>
        Status is CairnStatus.TimedOut or CairnStatus.OutcomeUnknown or CairnStatus.Unreachable
            or CairnStatus.NoSpace or CairnStatus.QuotaExceeded or CairnStatus.IoError;

    /// <summary>
    /// Whether the change was applied, or may have been, or may still be. If so, repeat it only if applying it twice is harmless.
    /// </summary>
    public virtual bool MayBeApplied => Status is CairnStatus.ResultsLost or CairnStatus.OutcomeUnknown;

    /// <summary>Returns the error code of any exception, including those of this library.</summary>
    internal static ErrorCode CodeOf(Exception exception) => (exception as CairnException)?.ErrorCode ?? ExceptionCodes.Of(exception);
}
