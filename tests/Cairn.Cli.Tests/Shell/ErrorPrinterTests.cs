using Cairn.Cli.Shell;
using Grpc.Core;

namespace Cairn.Cli.Tests.Shell;

public sealed class ErrorPrinterTests
{
    [Theory]
    [InlineData(StatusCode.DeadlineExceeded, ErrorCode.TimedOut)]
    [InlineData(StatusCode.Unavailable, ErrorCode.Unavailable)]
    public void An_OSD_error_is_not_attributed_to_the_monitors(StatusCode status, ErrorCode code)
    {
        StringWriter error = new();
        ErrorPrinter.Write(
            new RpcException(new Grpc.Core.Status(status, "no connection")),
            error,
            isJson: false,
            CancellationToken.None
        );
        ErrorAssert.Printed(code, error.ToString(), "OSD");
    }

    [Fact]
    public void A_call_interrupted_by_the_user_is_not_reported_as_a_failure()
    {
        StringWriter error = new();
        var cancelled = new RpcException(new Grpc.Core.Status(StatusCode.Cancelled, "Call canceled by the client."));
        Assert.Equal(
            ExitCode.Interrupted,
            ErrorPrinter.Write(cancelled, error, isJson: false, new CancellationToken(canceled: true))
        );
        ErrorAssert.Printed(ErrorCode.Interrupted, error.ToString());
    }
}
