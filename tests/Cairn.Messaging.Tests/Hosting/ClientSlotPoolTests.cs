using Cairn.Common;
using Cairn.Hosting.Listening;
using Cairn.Messaging.DataPlane;
using Cairn.Security;

namespace Cairn.Messaging.Tests.Hosting;

public sealed class ClientSlotPoolTests
{
    private static readonly Credential Greedy = new(EntityName.Client("greedy"));
    private static readonly Credential Modest = new(EntityName.Client("modest"));
    private static readonly Credential None = new(EntityName.Client("none"));

    private readonly RejectionLog _rejectionLog = new(TimeProvider.System);
    private readonly ClientSlotPool<object> _clientSlotPool;
    private int _evicted;

    public ClientSlotPoolTests() =>
        _clientSlotPool = new ClientSlotPool<object>(100, "seats", static c => c != None, _rejectionLog);

    [Fact]
    public void One_client_may_use_all_slots_until_another_arrives_and_then_they_share_evenly()
    {
        Assert.Equal(100, Acquire(Greedy, 100));
        Assert.Empty(_rejectionLog.Reasons);
        Assert.Equal(0, Acquire(Greedy, 1));
        Assert.Contains("client.greedy", Assert.Single(_rejectionLog.Reasons), StringComparison.Ordinal);
        Assert.Equal(50, Acquire(Modest, 100));
        Assert.Equal((50, 50, 0), (_evicted, _clientSlotPool.GetCount(Greedy), Acquire(Greedy, 10)));
    }

    [Fact]
    public void A_client_without_capabilities_gets_few_slots_and_is_evicted_first()
    {
        Assert.Equal(64, Acquire(None, 100));
        Assert.Equal(100, Acquire(Greedy, 100));
        Assert.Equal((0, 0), (_clientSlotPool.GetCount(None), Acquire(None, 1)));
    }

    private int Acquire(Credential client, int count) =>
        Enumerable.Range(0, count).Count(_ => _clientSlotPool.TryAcquire(client, new object(), _ => _evicted++));
}
