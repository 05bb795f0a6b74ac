using Cairn.Messaging.DataPlane;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>Runs a delegate as loop work.</summary>
internal sealed class DelegateLoopWork(Action run) : ILoopWorkItem
{
    public void RunOnLoop() => run();

    public void Execute() => run();
}
