using Cairn.Common;
using Cairn.Hosting.Listening;
using Cairn.Messaging.DataPlane;
using Cairn.Security;

namespace Cairn.Messaging.Tests.Hosting;

public sealed class PlacesTests
{
    private static readonly Credential Greedy = new(EntityName.Client("greedy"));
    private static readonly Credential Modest = new(EntityName.Client("modest"));
    private static readonly Credential None = new(EntityName.Client("none"));

    private readonly KeptOut _keptOut = new(TimeProvider.System);
    private readonly Places<object> _places;
    private int _evicted;

    public PlacesTests() => _places = new Places<object>(100, "seats", static c => c != None, _keptOut);

    [Fact]
    public void One_client_may_have_all_until_another_comes_and_then_they_end_up_even()
    {
        Assert.Equal(100, Take(Greedy, 100));
        Assert.Empty(_keptOut.Reasons);
        Assert.Equal(0, Take(Greedy, 1));
        Assert.Contains("client.greedy", Assert.Single(_keptOut.Reasons), StringComparison.Ordinal);
        Assert.Equal(50, Take(Modest, 100));
        Assert.Equal((50, 50, 0), (_evicted, _places.CountOf(Greedy), Take(Greedy, 10)));
    }

    [Fact]
    public void A_client_without_rights_has_few_and_loses_them_first()
    {
        Assert.Equal(64, Take(None, 100));
        Assert.Equal(100, Take(Greedy, 100));
        Assert.Equal((0, 0), (_places.CountOf(None), Take(None, 1)));
    }

    private int Take(Credential client, int count) =>
        Enumerable.Range(0, count).Count(_ => _places.Take(client, new object(), _ => _evicted++));
}
