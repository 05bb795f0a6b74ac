using Cairn.Messaging;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// The exception thrown when an operation fails. Every exception that the library throws derives from it, except for
/// caller errors and cancellation.
/// </summary>
/// <remarks>The message is a single sentence suitable for display to users.</remarks>
public class CairnException : IOException
{
    /// <summary>
    /// Creates the exception. Intended for the library itself and for tests of applications that use it.
    /// </summary>
    /// <param name="status">The error code.</param>
    /// <param name="message">The error message.</param>
    /// <param name="inner">The exception that caused this one.</param>
    public CairnException(CairnStatus status, string message, Exception? inner = null)
        : base(message, inner)
    {
        Status = status;
        ErrorCode = (inner as IHasErrorCode)?.Code ?? StatusExceptionFactory.ToErrorCode(status);
    }

    /// <summary>Creates the exception with a more specific code, for libraries that build on this one.</summary>
    /// <param name="status">The error code.</param>
    /// <param name="code">See <see cref="Code"/>. An unknown code is ignored.</param>
    /// <param name="message">The error message.</param>
    /// <param name="inner">The exception that caused this one.</param>
    protected CairnException(CairnStatus status, string code, string message, Exception? inner)
        : this(status, message, inner)
    {
        ErrorCode = ErrorCodes.FromName(code) ?? ErrorCode;
    }

    internal CairnException(OpStatus status, string message, Exception? inner = null)
        : this((CairnStatus)status, message, inner) { }

    /// <summary>The error code.</summary>
    public CairnStatus Status { get; }

    /// <summary>
    /// The stable error code, such as <c>POOL_NOT_FOUND</c>. It is more specific than <see cref="Status"/>, and unlike
    /// the message it does not change between releases. The codes are listed in docs/errors.md.
    /// </summary>
    public string Code => ErrorCode.GetName();

    // Neither the enum nor IHasErrorCode can be public here, because applications compile against this assembly only.
    internal ErrorCode ErrorCode { get; init; }

    /// <summary>Whether the same call may succeed later, without any change by the caller.</summary>
    public bool IsTransient =>
        Status
            is CairnStatus.TimedOut
                or CairnStatus.OutcomeUnknown
                or CairnStatus.Unreachable
                or CairnStatus.NoSpace
                or CairnStatus.QuotaExceeded
                or CairnStatus.IoError;

    /// <summary>
    /// Whether the change was applied, may have been applied, or may still be applied. If so, retry it only if it is
    /// idempotent.
    /// </summary>
    public virtual bool MayBeApplied => Status is CairnStatus.ResultsLost or CairnStatus.OutcomeUnknown;

    /// <summary>Returns the error code of any exception, including those of this library.</summary>
    internal static ErrorCode GetErrorCode(Exception exception) =>
        (exception as CairnException)?.ErrorCode ?? ErrorCodeMapper.FromException(exception);
}
