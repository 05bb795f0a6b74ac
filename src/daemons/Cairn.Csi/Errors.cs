using Grpc.Core;

namespace Cairn.Csi;

/// <summary>Creates errors with the status codes that the CSI specification prescribes.</summary>
internal static class Errors
{
    public static RpcException Error(StatusCode code, string message) => new(new Status(code, message));

    public static RpcException Invalid(string message) => Error(StatusCode.InvalidArgument, message);

    public static RpcException Refused(string message) => Error(StatusCode.FailedPrecondition, message);

    /// <summary>Returns the value of a request's field, or throws INVALID_ARGUMENT if it is empty.</summary>
    public static string Require(string value, string field)
    {
        if (value.Length == 0)
        {
            throw Invalid($"{field} is required");
        }

        return value;
    }

    /// <summary>
    /// Returns the value of a request's field, or throws INVALID_ARGUMENT unless it is an absolute path.
    /// </summary>
    public static string RequirePath(string value, string field)
    {
        Require(value, field);
        if (!Path.IsPathRooted(value) || value.Contains('\0', StringComparison.Ordinal))
        {
            throw Invalid($"{field} must be an absolute path");
        }

        return value;
    }
}
