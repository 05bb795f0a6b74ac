using System.Net.Sockets;
using Cairn.Messaging.ControlPlane;
using Grpc.Core;

namespace Cairn.Messaging;

/// <summary>Determines the error code of any exception that ends a command.</summary>
public static class ErrorCodeMapper
{
    public static ErrorCode FromException(Exception exception) =>
        exception switch
        {
            IHasErrorCode coded => coded.Code,
            RpcException rpc => RpcErrors.GetErrorCode(rpc),
            FileNotFoundException or DirectoryNotFoundException => ErrorCode.FileNotFound,
            UnauthorizedAccessException => ErrorCode.FileAccessDenied,
            IOException or SocketException => ErrorCode.IoError,
            TimeoutException => ErrorCode.TimedOut,
            FormatException => ErrorCode.InvalidArgument,
            _ => ErrorCode.Internal,
        };
}
