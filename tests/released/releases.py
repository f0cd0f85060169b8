"""The released versions. Run as a program, it prints each with its commit, the oldest first."""

#: The commit of each release. The first two have no number of their own.
RELEASES = {
    "9068ca9": "9068ca9",
    "2aac027": "2aac027",
    "0.2.0": "2c10673",
    "0.3.0": "1aee3da",
    "0.4.0": "cf5cecd",
    "0.5.0": "002d36a6",
    "0.6.0": "0fbbb513",
    "0.7.0": "1fee5651",
    "0.8.0": "4fb2b415",
    "0.9.0": "ba53a018",
    "0.10.0": "06790512",
    "0.11.0": "e4d40781",
}

if __name__ == "__main__":
    for name, commit in RELEASES.items():
        print(name, commit)
