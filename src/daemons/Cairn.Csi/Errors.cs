using Grpc.Core;

namespace Cairn.Csi;

/// <summary>Creates errors with the status codes that the CSI specification prescribes.</summary>
internal static class Errors
{
    public static RpcException Error(StatusCode code, string message) => new(new Status(code, message));

    public static RpcException Invalid(string message) => Error(StatusCode.InvalidArgument, message);

    public static RpcException Refused(string message) => Error(StatusCode.FailedPrecondition, message);

    public static string Require(string value, string field) =>
        value.Length > 0 ? value : throw Invalid($"{field} is required");

    public static string RequirePath(string value, string field) =>
        Path.IsPathRooted(Require(value, field)) && !value.Contains('\0', StringComparison.Ordinal)
            ? value
            : throw Invalid($"{field} must be an absolute path");
}
