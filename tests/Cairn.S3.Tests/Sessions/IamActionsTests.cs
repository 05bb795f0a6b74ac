using Cairn.S3.Iam;

namespace Cairn.S3.Tests.Sessions;

public sealed class IamActionsTests
{
    [Fact]
    public void Policies_can_name_exactly_the_actions_that_are_served()
    {
        IEnumerable<string> served = IamActions
            .All.Concat(StsApi.Actions)
            .Select(static a => $"{a.Value.Service}:{a.Key}");
        IEnumerable<string> named = PolicyActions.All.Where(static action => !action.IsOfS3).Select(static a => a.Name);
        Assert.Equal(named.Order(StringComparer.Ordinal), served.Order(StringComparer.Ordinal));
    }
}
