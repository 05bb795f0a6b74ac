using System.Globalization;
using Cairn.Crush.Editing;

namespace Cairn.Crush.Text;

/// <summary>
/// Parses the grammar of <c>crushtool -d</c>: declarations, then buckets, then rules, then choose_args.
/// </summary>
internal sealed partial class CrushParser(List<Token> tokens, CrushTextDialect dialect)
{
    private int _position;

    private Token Next => tokens[_position];

    /// <summary>Parses the entire text: declarations, then buckets, then rules, then choose_args.</summary>
    public CrushSyntax Parse()
    {
        var map = new CrushSyntax();
        while (Next.Text is "tunable" or "device" or "type")
        {
            ParseDeclaration(map);
        }

        ParseBucketsAndRules(map);

        while (!Next.IsEnd)
        {
            map.ChooseArgs.Add(ParseChooseArgs());
        }

        return map;
    }

    /// <summary>Parses the buckets and then the rules, up to choose_args or the end of the text.</summary>
    private void ParseBucketsAndRules(CrushSyntax map)
    {
        while (!Next.IsEnd && Next.Text != "choose_args")
        {
            if (Next.Text == "rule")
            {
                map.Rules.Add(ParseRule());
            }
            else if (map.Rules.Count > 0)
            {
                throw Next.CreateError(
                    $"expected rule, choose_args or end of input, found '{Next.Text}': "
                        + "buckets must be defined before rules"
                );
            }
            else
            {
                map.Buckets.Add(ParseBucket());
            }
        }
    }

    private void ParseDeclaration(CrushSyntax map)
    {
        Token keyword = Consume();
        switch (keyword.Text)
        {
            case "tunable":
                map.Tunables.Add(ParseTunable());
                break;
            case "device":
                map.Devices.Add(ParseDevice());
                break;
            default:
                map.Types.Add(ParseBucketType());
                break;
        }
    }

    private TunableSyntax ParseTunable()
    {
        Token name = ExpectName("a tunable name");
        int value = ParseNonNegativeInteger("a tunable value");
        return new TunableSyntax(name, value);
    }

    private DeviceSyntax ParseDevice()
    {
        int id = ParseNonNegativeInteger("a device id");
        Token name = ExpectName("a device name");
        Token? deviceClass = ParseOptionalClass();
        return new DeviceSyntax(id, name, deviceClass);
    }

    private BucketTypeSyntax ParseBucketType()
    {
        int id = ParseNonNegativeInteger("a type id");
        Token name = ExpectName("a type name");
        return new BucketTypeSyntax(id, name);
    }

    /// <summary>Parses <c>class NAME</c> and returns the name, or returns null if something else follows.</summary>
    private Token? ParseOptionalClass()
    {
        if (!TryConsume("class"))
        {
            return null;
        }

        return ExpectName("a device class");
    }

    /// <summary>Parses <c>TYPE NAME { id ... alg ALGORITHM hash ... item ... }</c>.</summary>
    private BucketSyntax ParseBucket()
    {
        if (!IsName(Next.Text))
        {
            throw Next.CreateError(
                $"expected 'tunable', 'device', 'type', 'rule', 'choose_args' or a bucket type, found '{Next.Text}'"
            );
        }

        Token type = Consume();
        Token name = ExpectName($"the name of a bucket of type '{type.Text}'");
        var bucket = new BucketSyntax(type, name);

        Expect("{");
        while (TryConsume("id"))
        {
            ParseBucketId(bucket);
        }

        Expect("alg");
        bucket.Algorithm = ExpectName("a bucket algorithm");

        while (TryConsume("hash"))
        {
            bucket.Hash = ParseHash();
        }

        while (TryConsume("item"))
        {
            bucket.Items.Add(ParseItem());
        }

        Expect("}", expected: "item or }");
        return bucket;
    }

    /// <summary>Parses the id of the bucket itself or, if a class follows, that of one of its shadow buckets.</summary>
    private void ParseBucketId(BucketSyntax bucket)
    {
        Token idToken = Next;
        int id = ParseNegativeInteger("a negative bucket id");
        Token? deviceClass = ParseOptionalClass();

        if (deviceClass is null)
        {
            bucket.Id = id;
            bucket.IdToken = idToken;
        }
        else
        {
            bucket.ShadowIds.Add(new ShadowIdSyntax(deviceClass.Value, id));
        }
    }

    private byte ParseHash()
    {
        if (TryConsume("rjenkins1"))
        {
            return 0;
        }

        return (byte)ParseInteger("a hash number or rjenkins1");
    }

    private ItemSyntax ParseItem()
    {
        Token name = ExpectName("an item name");

        Token? weight = null;
        if (TryConsume("weight"))
        {
            weight = Consume();
        }

        int? position = null;
        if (TryConsume("pos"))
        {
            position = ParseNonNegativeInteger("a position");
        }

        return new ItemSyntax(name, weight, position);
    }

    private ChooseArgsSyntax ParseChooseArgs()
    {
        Expect("choose_args", expected: "choose_args or end of input");
        Token idToken = Consume();
        var set = new ChooseArgsSyntax(ParseChooseArgsId(idToken), idToken);

        Expect("{");
        while (TryConsume("{"))
        {
            set.Buckets.Add(ParseChooseArg());
        }

        Expect("}", expected: "{ or }");
        return set;
    }

    /// <summary>
    /// Parses the id of a weight set and truncates it to a signed 32-bit value, as Ceph does. The default set, -1, is
    /// written as 18446744073709551615, which saturates to <see cref="long.MaxValue"/> and is then truncated to -1.
    /// </summary>
    private static int ParseChooseArgsId(Token token)
    {
        if (!IsDigits(token.Text))
        {
            throw token.CreateError($"expected a choose_args id, found '{token.Text}'");
        }

        if (!long.TryParse(token.Text, NumberStyles.None, CultureInfo.InvariantCulture, out long id))
        {
            id = long.MaxValue;
        }

        return unchecked((int)id);
    }

    /// <summary>Parses the entry of one bucket in a weight set, after its opening brace.</summary>
    private ChooseArgSyntax ParseChooseArg()
    {
        Expect("bucket_id");
        Token bucketToken = Next;
        int bucket = ParseNegativeInteger("a negative bucket id");
        var arg = new ChooseArgSyntax(bucket, bucketToken);

        if (TryConsume("weight_set"))
        {
            arg.WeightSet = ParseWeightSet();
        }

        if (TryConsume("ids"))
        {
            arg.Ids = ParseIds();
        }

        Expect("}", expected: "weight_set, ids or }");
        return arg;
    }

    /// <summary>Parses one list of weights per position.</summary>
    private List<List<Token>> ParseWeightSet()
    {
        Expect("[");

        List<List<Token>> weightSet = [];
        while (TryConsume("["))
        {
            weightSet.Add(ParseWeightsUntilBracket());
        }

        Expect("]", expected: "[ or ]");
        return weightSet;
    }

    /// <summary>Parses the weights that follow an opening bracket, and consumes the closing bracket.</summary>
    private List<Token> ParseWeightsUntilBracket()
    {
        List<Token> weights = [];
        while (!TryConsume("]"))
        {
            if (Next.IsEnd)
            {
                throw CreateUnexpectedTokenError("a weight or ]");
            }

            weights.Add(Consume());
        }

        return weights;
    }

    private List<int> ParseIds()
    {
        Expect("[");

        List<int> ids = [];
        while (!TryConsume("]"))
        {
            ids.Add(ParseInteger("an id or ]"));
        }

        return ids;
    }

    private static bool IsDigits(string text) => text.Length > 0 && text.All(char.IsAsciiDigit);

    private static bool IsName(string text) => text.Length > 0 && CrushEditor.IsValidName(text);

    /// <summary>Returns the next token and moves past it. The end of the input is never passed.</summary>
    private Token Consume()
    {
        Token token = Next;
        if (!token.IsEnd)
        {
            _position++;
        }

        return token;
    }

    private bool TryConsume(string word)
    {
        if (Next.Text != word)
        {
            return false;
        }

        _position++;
        return true;
    }

    /// <summary>
    /// Consumes a word, or throws an error that names <paramref name="expected"/> (by default the word).
    /// </summary>
    private void Expect(string word, string? expected = null)
    {
        if (!TryConsume(word))
        {
            throw CreateUnexpectedTokenError(expected ?? word);
        }
    }

    private CrushTextException CreateUnexpectedTokenError(string expected)
    {
        string found = Next.IsEnd ? "end of input" : $"'{Next.Text}'";
        return Next.CreateError($"expected {expected}, found {found}");
    }

    private Token ExpectName(string what)
    {
        if (!IsName(Next.Text))
        {
            throw CreateUnexpectedTokenError(what);
        }

        return Consume();
    }

    private int ParseNonNegativeInteger(string what)
    {
        if (!IsDigits(Next.Text))
        {
            throw CreateUnexpectedTokenError(what);
        }

        return ParseInteger(what);
    }

    private int ParseNegativeInteger(string what)
    {
        Token token = Next;
        int value = ParseInteger(what);
        if (value >= 0)
        {
            throw token.CreateError($"expected {what}, found '{token.Text}'");
        }

        return value;
    }

    private int ParseInteger(string what)
    {
        Token token = Next;
        string digits = token.Text.StartsWith('-') ? token.Text[1..] : token.Text;
        if (!IsDigits(digits))
        {
            throw CreateUnexpectedTokenError(what);
        }

        if (!int.TryParse(token.Text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out int value))
        {
            throw token.CreateError($"number {token.Text} does not fit in 32 bits");
        }

        Consume();
        return value;
    }
}
