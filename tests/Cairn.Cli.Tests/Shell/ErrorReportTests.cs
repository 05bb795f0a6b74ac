using Cairn.Cli.Shell;
using Grpc.Core;

namespace Cairn.Cli.Tests.Shell;

public sealed class ErrorReportTests
{
    [Theory]
    [InlineData(StatusCode.DeadlineExceeded, ErrorCode.TimedOut)]
    [InlineData(StatusCode.Unavailable, ErrorCode.Unavailable)]
    public void An_osd_that_does_not_answer_is_not_taken_for_the_monitors(StatusCode status, ErrorCode code)
    {
        StringWriter error = new();
        ErrorReport.Write(new RpcException(new Grpc.Core.Status(status, "no connection")), error, isJson: false, CancellationToken.None);
        ErrorAssert.Printed(code, error.ToString(), "OSD");
    }

    [Fact]
    public void A_call_that_the_user_interrupted_is_no_failure()
    {
        StringWriter error = new();
        var cancelled = new RpcException(new Grpc.Core.Status(StatusCode.Cancelled, "Call canceled by the client."));
        Assert.Equal(ExitCode.Interrupted, ErrorReport.Write(cancelled, error, isJson: false, new CancellationToken(canceled: true)));
        ErrorAssert.Printed(ErrorCode.Interrupted, error.ToString());
    }
}
