using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Google.Protobuf;

namespace Cairn.Messaging.Tests.Security;

public sealed class JoinClaimTests
{
    private readonly ByteString _claim = JoinClaims.Create("client.web", hosts: []);

    [Fact]
    public void An_endorsement_is_valid_only_for_its_key_and_its_claim()
    {
        ByteString key = ByteString.CopyFromUtf8("the host's key");
        RedeemRequest genuine = new() { PublicKey = key, Endorsement = JoinClaims.Endorse(_claim, key) };
        RedeemRequest replayed = new(genuine) { PublicKey = ByteString.CopyFromUtf8("the thief's key") };
        Claim sent = Claim.Parser.ParseFrom(JoinClaims.RemoveSecret(_claim));
        Claim another = Claim.Parser.ParseFrom(JoinClaims.Create("client.web", hosts: []));

        Assert.Empty(sent.Secret);
        Assert.True(JoinClaims.IsEndorsed(genuine, sent));
        Assert.False(JoinClaims.IsEndorsed(replayed, sent));
        Assert.False(JoinClaims.IsEndorsed(genuine, another));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(5)]
    [InlineData(32)]
    [InlineData(100)]
    public void A_malformed_secret_or_verifier_proves_nothing(int length)
    {
        ByteString zeros = ByteString.CopyFrom(new byte[length]);
        Claim genuine = Claim.Parser.ParseFrom(_claim);
        Claim malformed = new(genuine) { Secret = zeros, Verifier = zeros };

        RedeemRequest request = new() { Endorsement = JoinClaims.Endorse(malformed.ToByteString(), ByteString.Empty) };

        Assert.False(JoinClaims.IsEndorsed(request, genuine));
        Assert.False(JoinClaims.IsEndorsed(request, malformed));
    }
}
