using Cairn.Buckets.Data;

namespace Cairn.Backups.Tests;

public sealed class MasterKeyRulesTests
{
    [Theory]
    [InlineData("sse-s3/genuine", 32, 999, true)]
    [InlineData("sse-s3/genuine", 32, 1000, false)]
    [InlineData("sse-s3/short", 1, 0, false)]
    [InlineData("another/secret", 32, 0, false)]
    [InlineData("sse-s3/two words", 32, 0, false)]
    [InlineData("sse-s3/0123456789abcdef0123456789abcdef0", 32, 0, false)]
    public void A_restore_stores_only_a_bounded_number_of_keys_that_a_gateway_could_have_created(
        string name,
        int valueBytes,
        int storedCount,
        bool isAccepted
    )
    {
        string? refusal = MasterKeyRules.FindRestoreRefusal(name, valueBytes, storedCount);

        Assert.Equal(isAccepted, refusal is null);
    }
}
