using Cairn.Control;
using Cairn.S3.Sessions;

namespace Cairn.S3.Tests.Sessions;

public sealed class SessionTokensTests
{
    [Fact]
    public void A_token_opens_only_unchanged_with_its_access_key_and_its_service_key()
    {
        SessionTokens issuer = Create(keyByte: 1);
        TemporaryCredentials issued = issuer.Issue(new SessionRecord { Name = "job" });
        TemporaryCredentials other = issuer.Issue(new SessionRecord());

        SessionTokens gateway = Create(keyByte: 1);
        SessionRecord opened = gateway.Open(issued.AccessKey, issued.Token).Record;
        Assert.Equal(("job", issued.Secret), (opened.Name, opened.Secret));

        // The token is cached by now.
        AssertInvalid(gateway, other.AccessKey, issued.Token);
        AssertInvalid(Create(keyByte: 2), issued.AccessKey, issued.Token);
        AssertInvalid(gateway, issued.AccessKey, $"{issued.Token} ");
        for (int i = 0; i < issued.Token.Length; i++)
        {
            char[] changed = issued.Token.ToCharArray();
            changed[i] = changed[i] == 'B' ? 'C' : 'B';
            AssertInvalid(gateway, issued.AccessKey, new string(changed));
            AssertInvalid(gateway, issued.AccessKey, issued.Token[..i]);
        }
    }

    private static SessionTokens Create(byte keyByte) => new(new ServiceKey([.. Enumerable.Repeat(keyByte, 32)]));

    private static void AssertInvalid(SessionTokens tokens, string accessKey, string token) =>
        Assert.Equal(S3Error.InvalidToken, Assert.Throws<S3Exception>(() => tokens.Open(accessKey, token)).Error);
}
