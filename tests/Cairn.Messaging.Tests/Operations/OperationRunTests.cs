using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;

namespace Cairn.Messaging.Tests.Operations;

public sealed class OperationRunTests
{
    private const string Stalled = "a request is stalled";

    [Fact]
    public void A_stalled_request_of_the_process_explains_the_wait_only_of_work_that_is_not_advancing()
    {
        OperationRun run = new(new StalledChannel(), new OperationAttempt(), new OperationCheckpoint());
        Assert.Equal(Stalled, run.CreateReport().WaitReason);

        run.ReportStep();
        Assert.Equal("", run.CreateReport().WaitReason);

        Assert.Equal(Stalled, run.CreateReport().WaitReason);
    }

    private sealed class StalledChannel() : OperationChannel(TimeProvider.System)
    {
        public override string? WaitReason => Stalled;

        protected override OperationProcess Process => new();

        protected internal override IOException CreateError(ErrorCode code, string message) => new(message);

        protected internal override ErrorCode GetErrorCode(Exception error) => ErrorCode.Failed;

        protected override Task<CommandResult> SubmitAsync(Command command, CancellationToken token) =>
            throw new IOException("there are no monitors");
    }
}
